import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { must } from '../../../base/assert.js';
import { CallChannel } from './call_channel.js';
import { defaultJsonSettings, type JsonState } from './json_settings.js';
import { scriptLibraries } from './libraries.js';
import { scriptLogsMax } from '../limits.js';
import { LuaMachine } from './lua_machine.js';
import { toLuaList, type LuaValue } from './lua_value.js';
import {
  decodeReply,
  encodeCall,
  type FromScript,
  type ScriptCall,
  type ScriptRun,
  type ThreadSettings,
} from './messages.js';
import { redisLibrary, type ScriptCallTarget } from './redis_library.js';

/**
 * A worker thread that runs one script at a time. When a script calls a command, the thread blocks until the
 * main thread has the reply. Scripts can therefore call commands from anywhere, and a slow script does not
 * block the store.
 */
const port = must(parentPort, 'the thread has a parent');
const { limits, channel: memory } = workerData as ThreadSettings;
const channel = new CallChannel(memory);

function send(message: FromScript): void {
  port.postMessage(message);
}

function receiveReply(): LuaValue {
  return must(receiveMessageOnPort(port), 'a reply is posted before the script resumes').message as LuaValue;
}

/** The number of lines that the current script has logged. */
let logged = 0;

const store: ScriptCallTarget = {
  protocol: 2,
  call: (args) => {
    const call: ScriptCall = { type: 'call', args, protocol: store.protocol };
    const reply = decodeReply(channel.call(encodeCall(call), () => send(call), receiveReply));
    if (reply === 'abort') throw new Error('a request to the cluster failed');
    return reply;
  },
  // Without a limit, a script that logs in a loop would saturate the main thread.
  log: (text) => {
    if (++logged <= scriptLogsMax) send({ type: 'log', text });
  },
};

const json: JsonState = { settings: defaultJsonSettings };
const machine = await LuaMachine.create(scriptLibraries(redisLibrary(store), json), limits);

send({ type: 'ready' });

function run({ source, keys, args }: ScriptRun): FromScript {
  store.protocol = 2;
  json.settings = defaultJsonSettings;
  logged = 0;
  try {
    const outcome = machine.run(source, { KEYS: toLuaList(keys), ARGV: toLuaList(args) });
    return { type: 'end', outcome, protocol: store.protocol };
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    return { type: 'end', outcome: { ok: false, error: message, location: '' }, protocol: 2 };
  }
}

port.on('message', (script: ScriptRun) => {
  const end = run(script);
  channel.post(() => send(end));
});
