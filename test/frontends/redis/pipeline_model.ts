import { must } from '../../../src/base/assert.js';

/** A command or transaction of a history. Replies are in the form of WireClient. */
export interface Step {
  /** A command, or EXEC with the commands of its transaction. */
  readonly line: string;
  readonly queued: readonly string[];
  /** null if the client has not read it. */
  readonly reply: string | null;
  /** The step took effect between these two ticks of a counter that all connections share. */
  readonly began: number;
  readonly ended: number;
}

interface Watch {
  readonly key: string;
  readonly wasMissing: boolean;
  readonly isChanged: boolean;
}

/** A single Redis server. A string, or a hash with its one field, is a list with one element. */
interface Server {
  readonly data: Readonly<Record<string, readonly string[]>>;
  /** By connection. */
  readonly watches: readonly (Watch | null)[];
}

type Outcome = readonly [server: Server, reply: string];

const bulk = (text: string | undefined): string => (text === undefined ? '$-1' : `$${text.length} ${text}`);
const array = (parts: readonly string[]): string => [`*${parts.length}`, ...parts].join(' ');

function runCommand(server: Server, line: string): Outcome {
  const [name, key = '', ...args] = line.split(' ');
  const old = server.data[key] ?? [];
  const write = (value: readonly string[]): Server => ({
    data: { ...server.data, [key]: value },
    watches: server.watches.map((watch) => (watch?.key === key ? { ...watch, isChanged: true } : watch)),
  });
  switch (name) {
    case 'GET':
    case 'HGET':
      return [server, bulk(old[0])];
    case 'MGET':
      return [server, array([key, ...args].map((one) => bulk(server.data[one]?.[0])))];
    case 'LLEN':
      return [server, `:${old.length}`];
    case 'LRANGE':
      return [server, array(old.map(bulk))];
    case 'SET':
      return [write(args), '+OK'];
    case 'HSET':
      return [write(args.slice(1)), `:${1 - old.length}`];
    case 'RPUSH':
      return [write([...old, ...args]), `:${old.length + 1}`];
    case 'DEL':
      return old.length === 0 ? [server, ':0'] : [write([]), ':1'];
    case 'BLPOP':
      return old.length === 0 ? [server, '*-1'] : [write(old.slice(1)), array([bulk(key), bulk(old[0])])];
    default:
      throw new Error(`the model has no command ${line}`);
  }
}

function listOutcomes(server: Server, connection: number, { line, queued }: Step): Outcome[] {
  const [name, key = ''] = line.split(' ');
  const setWatch = (watch: Watch | null): Server => ({ ...server, watches: server.watches.with(connection, watch) });
  if (name === 'WATCH') return [[setWatch({ key, wasMissing: !server.data[key]?.length, isChanged: false }), '+OK']];
  if (name !== 'EXEC') return [runCommand(server, line)];
  const watch = server.watches[connection];
  let next = setWatch(null);
  const aborted: Outcome = [next, '*-1'];
  if (watch?.isChanged === true) return [aborted];
  const replies = queued.map((one) => {
    const [after, reply] = runCommand(next, one);
    next = after;
    return reply;
  });
  // A leader change counts as a change of a missing key.
  return [[next, array(replies)], ...(watch?.wasMissing === true ? [aborted] : [])];
}

/** Whether one order of all steps, which respects real time and each connection, explains all replies. */
export function isExplained(connections: readonly (readonly Step[])[]): boolean {
  const visited = new Set<string>();
  const search = (server: Server, positions: readonly number[]): boolean => {
    const name = JSON.stringify([positions, Object.entries(server.data).sort(), server.watches]);
    if (visited.has(name)) return false;
    visited.add(name);
    const next = positions.map((position, at) => connections[at]?.[position]);
    if (next.every((step) => step === undefined)) return true;
    const firstEnd = Math.min(...next.map((step) => step?.ended ?? Infinity));
    return next.some((step, at) => {
      if (step === undefined || step.began > firstEnd) return false;
      const advanced = positions.with(at, must(positions[at], 'a position') + 1);
      return listOutcomes(server, at, step).some(
        ([after, reply]) => reply === (step.reply ?? reply) && search(after, advanced),
      );
    });
  };
  return search(
    { data: {}, watches: connections.map(() => null) },
    connections.map(() => 0),
  );
}
