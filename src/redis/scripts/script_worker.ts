import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { must } from '../../base/assert.js';
import { bitLibrary } from './bit_library.js';
import { jsonLibrary } from './json_library.js';
import { scriptLogsMax } from '../limits.js';
import { LuaMachine } from './lua_machine.js';
import { listOf } from './lua_value.js';
import { messagePackLibrary } from './message_pack_library.js';
import type { FromScript, ScriptAnswer, ScriptRun, ThreadSettings } from './messages.js';
import { type Outside, redisLibrary } from './redis_library.js';

/**
 * A thread that runs scripts, one at a time. A script that calls a command sleeps until the main thread has
 * the answer. So scripts may call them from anywhere, and however long they take, the store goes on.
 */
const port = must(parentPort, 'the thread has a parent');
const { limits, turn } = workerData as ThreadSettings;

function send(message: FromScript): void {
  port.postMessage(message);
}

function nextAnswer(): ScriptAnswer {
  for (;;) {
    Atomics.wait(turn, 0, 0);
    Atomics.store(turn, 0, 0);
    const received = receiveMessageOnPort(port);
    if (received !== undefined) return received.message as ScriptAnswer;
  }
}

/** Lines of the present script. */
let logged = 0;

const outside: Outside = {
  protocol: 2,
  ask: (args) => {
    send({ type: 'call', args, protocol: outside.protocol });
    const answer = nextAnswer();
    if (answer === 'abort') throw new Error('a request to the cluster failed');
    return answer;
  },
  // The main thread would do nothing else while a script logs without end.
  log: (text) => {
    if (++logged <= scriptLogsMax) send({ type: 'log', text });
  },
};

const redis = redisLibrary(outside);
const libraries = {
  redis,
  /** Its name in Valkey. */
  server: redis,
  cjson: jsonLibrary,
  cmsgpack: messagePackLibrary,
  bit: bitLibrary,
};
const machine = await LuaMachine.create(libraries, limits);

send({ type: 'ready' });

port.on('message', ({ source, keys, args }: ScriptRun) => {
  outside.protocol = 2;
  logged = 0;
  try {
    const outcome = machine.run(source, { KEYS: listOf(keys), ARGV: listOf(args) });
    send({ type: 'end', outcome, protocol: outside.protocol });
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    send({ type: 'end', outcome: { ok: false, error: message, place: '' }, protocol: 2 });
  }
});
