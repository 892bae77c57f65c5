// Live configuration: every process picks up a change without a restart.
//
//     node examples/live_config.js
//     npm exec -- skerry kv set config/greeting Hello
import { connect } from 'skerry';

const kv = await connect({ placement: process.env.SKERRY_PLACEMENT ?? '127.0.0.1:4000' });
const prefix = 'config/';
const defaults = { greeting: 'Hi', color: 'green' };

/** The current configuration. It is replaced on every change and never modified in place. */
export let config = defaults;

async function follow(onChange) {
  // The watch delivers the current state and then the changes, and resumes after a lost connection. An empty
  // batch marks the end of the initial state.
  const set = {};
  let isWhole = false;
  for await (const changes of kv.watch({ prefix })) {
    for (const change of changes) {
      const key = change.type === 'set' ? change.entry.key : change.key;
      const name = key.slice(prefix.length);
      if (change.type === 'set') set[name] = String(change.entry.value);
      else delete set[name];
    }
    isWhole ||= changes.length === 0;
    if (!isWhole) continue;
    config = Object.freeze({ ...defaults, ...set });
    onChange();
  }
}

await follow(() => console.log(JSON.stringify(config)));
