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
import { structLibrary } from './struct_library.js';

/**
 * A worker thread that runs one script at a time. When a script calls a command, the thread blocks until the
 * main thread has the reply. Scripts can therefore call commands from anywhere, and a slow script does not
 * block the store.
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

/** The number of lines that the current script has logged. */
let logged = 0;

const outside: Outside = {
  protocol: 2,
  ask: (args) => {
    send({ type: 'call', args, protocol: outside.protocol });
    const answer = nextAnswer();
    if (answer === 'abort') throw new Error('a request to the cluster failed');
    return answer;
  },
  // Without a limit, a script that logs in a loop would saturate the main thread.
  log: (text) => {
    if (++logged <= scriptLogsMax) send({ type: 'log', text });
  },
};

const redis = redisLibrary(outside);
const libraries = {
  redis,
  /** Valkey's name for the same library. */
  server: redis,
  cjson: jsonLibrary,
  cmsgpack: messagePackLibrary,
  bit: bitLibrary,
  struct: structLibrary,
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
