import { must } from '../../../../src/base/assert.js';
import { unwitnessedBatches } from '../../../../src/model/ancestry.js';
import { connectStores, type Contact, type Directory, openSession, reissuesStoreId, Server } from './servers.js';

/**
 * Explores all histories of three stores and one placement member up to a number of steps. One server, the
 * subject, is copied once at any point. The original and the copy then write, restart and contact the other
 * servers in every order. A history in which the original takes no further step is a restore, and any other
 * one has a clone. A witness can crash before it saves what it has learned.
 *
 * The verdicts of the real code are compared with the true contents of the directories.
 */

export type Subject = 'store' | 'member';
export type CopyKind = 'disk' | 'memory' | 'image';

/** The histories in which the rules do not hold. docs/internals/mechanisms.md lists the same ones. */
export type Exception =
  /** The witness has no record of a state that the copy lacks. */
  | 'unwitnessed'
  /** The original has restarted after its copy, without a write in between, so the two are equal. */
  | 'equalDirectories'
  /** A server without a later record has admitted a process that was copied with its memory. */
  | 'admittedMemoryCopy'
  /** Such a process has written as much as the original did, and has then restarted. */
  | 'restartedMemoryCopy';

export interface Findings {
  states: number;
  /** The kinds of copy that some history has refused. */
  readonly refused: Set<CopyKind>;
  readonly exceptions: Set<Exception>;
  /** The shortest history for each kind of violation. */
  readonly violations: Map<string, string>;
}

interface Machine {
  /** Null until the directory is started. */
  readonly process: Server | null;
  readonly directory: Directory;
  /** The true content of the directory: one letter for each start and each write. */
  readonly content: string;
}

type Role = 'original' | 'copy';

interface Witness {
  readonly process: Server;
  /** The directory that the witness last admitted, and its content at that time. */
  readonly seen: { readonly role: Role; readonly content: string } | null;
}

interface World {
  readonly original: Machine;
  readonly copy: (Machine & { readonly kind: CopyKind; readonly forkedAt: number }) | null;
  readonly witnesses: readonly Witness[];
  /** The number of starts, which serves as the wall clock. */
  readonly starts: number;
  /** The exception that applies from here on. */
  readonly exception: Exception | null;
  readonly steps: string;
}

/** Store 2 dials one of its peers, and is dialled by the other. */
const subjectStoreId = 2;
const swap = ([a, b, isConnected]: Contact): Contact => [b, a, isConnected];
type Link = readonly [witness: string, contact: (subject: Server, witness: Server) => Promise<Contact>];
const links: Record<Subject, readonly Link[]> = {
  store: [
    ['placement', (subject, witness) => openSession(subject, witness, subjectStoreId)],
    ['store 1', async (subject, witness) => swap(await connectStores(witness, subject, 1, subjectStoreId))],
    ['store 3', (subject, witness) => connectStores(subject, witness, subjectStoreId, 3)],
  ],
  member: [1, 2, 3].map((id) => [
    `store ${id}`,
    async (subject, witness) => swap(await openSession(witness, subject, id)),
  ]),
};

const contacts = new Map<string, Contact>();

const newDirectory = (logId: string): Directory => ({ logId, syncedSequence: 0, files: {} });
const letters = { original: { start: 'S', write: 'W' }, copy: { start: 's', write: 'w' } };

export async function exploreHistories(subject: Subject, depth: number): Promise<Findings> {
  const findings: Findings = { states: 0, refused: new Set(), exceptions: new Set(), violations: new Map() };
  const witnesses = await Promise.all(
    links[subject].map(async ([name]) => ({ process: await Server.start(newDirectory(name), 1), seen: null })),
  );
  const original = { process: null, directory: newDirectory('first'), content: '' };
  const first = await restart({ original, copy: null, witnesses, starts: 1, exception: null, steps: '' }, 'original');
  const visited = new Set<string>();
  let worlds = [first];
  for (let step = 0; step < depth; step++) {
    const next: World[] = [];
    for (const world of worlds) {
      for (const one of await listSuccessors(subject, world, findings)) {
        if (visited.size < visited.add(identify(one)).size) next.push(one);
      }
    }
    worlds = next;
  }
  findings.states = visited.size;
  return findings;
}

function identify({ original, copy, witnesses, exception }: World): string {
  const machines = `${original.process?.id}${original.content} ${copy?.kind}${copy?.process?.id}${copy?.content}`;
  const records = witnesses.map(({ process, seen }) => `${process.id}${seen?.role}${seen?.content}`);
  return `${machines} ${records.join()} ${exception}`;
}

async function listSuccessors(subject: Subject, world: World, findings: Findings): Promise<World[]> {
  const worlds = world.copy === null ? await listCopies(subject, world, findings) : [];
  for (const role of ['original', 'copy'] as const) {
    const machine = world[role];
    if (machine === null || machine.process?.isRefused === true) continue;
    worlds.push(await restart(world, role));
    if (machine.process === null) continue;
    // The last batches are never reported, so a shorter write could go unnoticed.
    worlds.push(update(world, role, await machine.process.write(unwitnessedBatches + 1), 'write'));
    for (const at of world.witnesses.keys()) worlds.push(...(await contact(subject, world, role, at, findings)));
  }
  return worlds;
}

async function listCopies(subject: Subject, world: World, findings: Findings): Promise<World[]> {
  const { original } = world;
  const take = (kind: CopyKind, machine: Machine): World => ({
    ...world,
    copy: { ...machine, kind, forkedAt: machine.content.length },
    steps: `${world.steps}, ${kind} copy`,
  });
  const { process: leader, seen } = must(world.witnesses[0], 'a witness');
  if (subject === 'store' && seen !== null && (await reissuesStoreId(leader, subjectStoreId))) {
    report(findings, 'an image from before the registration gets the id of the store', world);
  }
  const copies = [take('disk', { ...original, process: null }), take('memory', original)];
  // A member without a log would create another cluster. A store can have its id from just before the image
  // was taken, or from a leader that knows less.
  const image = { process: null, directory: newDirectory('second'), content: '' };
  return subject === 'member' ? copies : [...copies, take('image', image)];
}

function update(world: World, role: Role, process: Server, event: 'start' | 'write'): World {
  const machine = must(world[role], 'a machine');
  const content = machine.content + letters[role][event];
  const steps = `${world.steps}, ${role} ${event}s`;
  return { ...world, [role]: { ...machine, process, directory: process.directory, content }, steps };
}

async function restart(world: World, role: Role): Promise<World> {
  const starts = world.starts + 1;
  const process = await Server.start(must(world[role], 'a machine').directory, starts);
  const next = { ...update(world, role, process, 'start'), starts };
  const { original, copy } = world;
  if (copy === null || world.exception !== null) return next;
  const sinceFork = copy.content.slice(copy.forkedAt);
  if (copy.kind === 'memory' && role === 'copy' && sinceFork.startsWith('w')) {
    return { ...next, exception: 'restartedMemoryCopy' };
  }
  const isEqual = role === 'original' && original.content.length === copy.forkedAt && sinceFork.startsWith('s');
  return isEqual && copy.kind !== 'image' ? { ...next, exception: 'equalDirectories' } : next;
}

async function contact(subject: Subject, world: World, role: Role, at: number, findings: Findings): Promise<World[]> {
  const [name, connect] = must(links[subject][at], 'a link');
  const machine = must(world[role], 'a machine');
  const witness = must(world.witnesses[at], 'a witness');
  const before = must(machine.process, 'a process');
  const key = `${subject} ${name} ${before.id} ${witness.process.id}`;
  const outcome = contacts.get(key) ?? (await connect(before, witness.process));
  contacts.set(key, outcome);
  const [process, witnessAfter, isAdmitted] = outcome;
  const steps = `${world.steps}, ${role} contacts ${name}`;
  const isMemoryCopy = role === 'copy' && world.copy?.kind === 'memory';
  const exception = world.exception ?? (isAdmitted && isMemoryCopy ? 'admittedMemoryCopy' : null);
  const next = { ...world, [role]: { ...machine, process }, exception, steps };
  const { seen } = witness;
  const knowsMore = seen !== null && !machine.content.startsWith(seen.content);

  const { kind = 'no', forkedAt = 0 } = world.copy ?? {};
  const expect = (holds: boolean, violation: string): void => {
    if (holds) return;
    if (world.exception === null) report(findings, `${violation} (${kind} copy)`, next);
    else findings.exceptions.add(world.exception);
  };
  expect(!witnessAfter.isRefused, 'a witness is refused');
  if (role === 'original') {
    expect(!process.isRefused, 'the original is refused');
    expect(isAdmitted || seen?.role === 'copy', 'a witness that never followed the copy excludes the original');
  } else if (knowsMore && seen.role === 'original') {
    expect(!isAdmitted, 'a witness of a later state admits the copy');
    // Beside a later run, a process that was copied with its memory looks like the original of a clone.
    const mayBeOriginal = isMemoryCopy && !machine.content.includes('s') && seen.content.lastIndexOf('S') >= forkedAt;
    expect(isAdmitted || process.isRefused || mayBeOriginal, 'the copy does not exit');
    if (process.isRefused && world.copy !== null) findings.refused.add(world.copy.kind);
  } else if (isAdmitted && !machine.content.startsWith(world.original.content)) findings.exceptions.add('unwitnessed');

  const saved = { process: witnessAfter, seen: isAdmitted ? { role, content: machine.content } : seen };
  return [
    { ...next, witnesses: world.witnesses.with(at, saved) },
    { ...next, steps: `${steps}, which crashes` },
  ];
}

function report({ violations }: Findings, violation: string, { steps }: World): void {
  if (!violations.has(violation)) violations.set(violation, steps.slice(2));
}
