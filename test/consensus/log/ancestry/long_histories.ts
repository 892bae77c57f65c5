import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { ancestryRunsMax, currentRunId, unwitnessedBatches } from '../../../../src/model/ancestry.js';
import { type Build, ModelServer } from './model_server.js';

/**
 * Runs random histories with hundreds of starts. One server, the subject, has two peers and two witnesses of the
 * other kind. Any of them can lose power between any two steps of a contact or of a write, have a full disk, stay
 * away for hundreds of the subject's starts, and change its release at a start. The subject's disk is copied once.
 *
 * The trackers are real. The contacts follow the transport, the sessions of stores and the checks of placement
 * members, whose own code the simulator covers. The model keeps its own account of what each witness was told.
 */

export type Subject = 'store' | 'member';
type Role = 'original' | 'copy';

export interface Tally {
  /** The contacts at which a copy had to be refused, and had no run in common with the witness. */
  forgetfulCopies: number;
  /** The contacts at which the original had to be admitted, and had no run in common with the witness. */
  forgetfulOriginals: number;
  /** Those at which it replaced such a copy. */
  takeovers: number;
}

interface Witness {
  readonly id: number;
  readonly kind: 'peer' | 'other';
  readonly server: ModelServer;
  /** The last position that the original has reported as anchored, in memory and on the disk. */
  told: number;
  savedTold: number;
  hasRecordedCopy: boolean;
  /** The last run that the copy has anchored there, or 0. */
  copyRunId: number;
  /** The same, if the witness knew that run when the original replaced the copy. In memory and on the disk. */
  replacedRunId: number;
  savedReplacedRunId: number;
  /** The step until which no contact takes place. */
  awayUntil: number;
}

interface Fork {
  readonly copy: ModelServer;
  readonly sequence: number;
  /** False once the two directories can no longer be told apart by a witness that has followed the copy. */
  isKnown: boolean;
  readonly acceptedRuns: Record<Role, Set<number>>;
  hasCopyRunOldRelease: boolean;
}

const subjectId = 9;
const steps = 400;

/** `builds` starts with the current release. @throws an error that names the seed, if a rule is violated */
export async function runHistory(
  subject: Subject,
  builds: readonly Build[],
  seed: number,
  tally: Tally,
): Promise<void> {
  await new History(subject, builds, seed, tally).run();
}

class History {
  readonly #subject: Subject;
  readonly #builds: readonly Build[];
  readonly #seed: number;
  readonly #tally: Tally;
  readonly #prng: Prng;
  readonly #original: ModelServer;
  readonly #witnesses: readonly Witness[];
  /** The probability that a contact or a write ends at any one of its steps. */
  readonly #cutRate: number;
  #fork: Fork | null = null;
  #step = 0;

  constructor(subject: Subject, builds: readonly Build[], seed: number, tally: Tally) {
    this.#subject = subject;
    this.#builds = builds;
    this.#seed = seed;
    this.#tally = tally;
    const prng = (this.#prng = new Prng(seed));
    this.#cutRate = [0, 0.03, 0.2][seed % 3] ?? 0;
    const clock = { nowMs: 0 };
    this.#original = new ModelServer('subject', prng, clock);
    const account = { told: 0, savedTold: 0, hasRecordedCopy: false, awayUntil: 0 };
    const copyRuns = { copyRunId: 0, replacedRunId: 0, savedReplacedRunId: 0 };
    // The ids of the two kinds overlap, as they do in a cluster.
    this.#witnesses = (['peer', 'other'] as const).flatMap((kind) =>
      [1, 2].map((id) => ({
        id,
        kind,
        server: new ModelServer(`${kind} ${id}`, prng, clock),
        ...account,
        ...copyRuns,
      })),
    );
  }

  async run(): Promise<void> {
    const prng = this.#prng;
    const first = must(this.#builds.at(-1), 'a build');
    for (const server of [this.#original, ...this.#witnesses.map((one) => one.server)]) await server.start(first);
    const forkAt = prng.int(20, steps);
    for (; this.#step < steps; this.#step++) {
      if (this.#step === forkAt) await this.#takeCopy();
      const role = this.#fork !== null && prng.chance(0.5) ? 'copy' : 'original';
      const witness = must(this.#witnesses[prng.int(0, 3)], 'a witness');
      const choice = prng.int(0, 99);
      if (choice < 45) await this.#contact(role, witness);
      else if (choice < 60) this.#server(role).write(prng.int(1, 20));
      else if (choice < 70) await this.#restart(role, prng.chance(0.3));
      else if (choice < 73) await this.#loop(role, witness);
      else if (choice < 85) await this.#save(witness);
      else if (choice < 92) await this.#restartWitness(witness);
      else if (choice < 95) witness.awayUntil = this.#step + prng.int(10, 150);
      else if (choice < 99) this.#server(role).isFull = prng.chance(0.3);
      else if (this.#fork === null) await this.#loseRuns();
    }
  }

  #server(role: Role): ModelServer {
    return role === 'original' ? this.#original : must(this.#fork, 'a fork').copy;
  }

  #chooseBuild(server: ModelServer, mayChange: boolean): Build {
    return mayChange
      ? must(this.#builds[this.#prng.chance(0.7) ? 0 : this.#builds.length - 1], 'a build')
      : server.build;
  }

  async #takeCopy(): Promise<void> {
    const original = this.#original;
    await this.#contact('original', must(this.#witnesses[0], 'a witness'));
    const copy = original.copy();
    const isKnown = this.#builds.length === 1 && original.tracker.isAnchored('peer', 1);
    const acceptedRuns = { original: new Set<number>(), copy: new Set<number>() };
    this.#fork = { copy, sequence: original.sequence, isKnown, acceptedRuns, hasCopyRunOldRelease: false };
    // A copy is equal to an original that has written less. A start can lose one more batch.
    original.write(2 * unwitnessedBatches + 2);
    await this.#restart('copy', true);
    if (this.#prng.chance(0.5)) return;
    // The copy outgrows the original in a crash loop, and then reaches the witnesses first.
    for (let starts = 0; starts < 2 * ancestryRunsMax; starts++) {
      copy.write(50);
      await this.#restart('copy', false);
    }
    for (const witness of this.#witnesses.slice(1)) await this.#contact('copy', witness);
    for (const witness of this.#witnesses) await this.#contact('original', witness);
  }

  async #restart(role: Role, mayChangeRelease: boolean): Promise<void> {
    const server = this.#server(role);
    const build = this.#chooseBuild(server, mayChangeRelease);
    if (role === 'copy' && !build.hasAnchors) must(this.#fork, 'a fork').hasCopyRunOldRelease = true;
    while (this.#prng.chance(this.#cutRate)) await server.crashInStart(build);
    await server.start(build);
  }

  /** A corrupt file counts as empty. */
  async #loseRuns(): Promise<void> {
    await this.#original.start(this.#original.build, 'without runs');
  }

  /** Many starts, which reach one witness, or a server outside of the model, or none. */
  async #loop(role: Role, witness: Witness): Promise<void> {
    const mode = this.#prng.int(0, 2);
    for (let starts = this.#prng.int(10, 4 * ancestryRunsMax); starts > 0; starts--) {
      await this.#restart(role, false);
      if (mode === 0) await this.#contact(role, witness);
      if (mode === 1) await this.#accept(role);
      this.#server(role).write(this.#prng.int(0, 10));
    }
  }

  async #accept(role: Role): Promise<void> {
    const server = this.#server(role);
    this.#noteAccepted(role);
    server.tracker.reportPosition();
    await server.settle();
  }

  #noteAccepted(role: Role): void {
    const fork = this.#fork;
    const runId = currentRunId(this.#server(role).tracker.present());
    if (fork !== null && fork.acceptedRuns[role].add(runId).size >= ancestryRunsMax - 1) fork.isKnown = false;
  }

  async #save(witness: Witness): Promise<void> {
    if (!(await witness.server.tracker.save())) return;
    witness.savedTold = witness.told;
    witness.savedReplacedRunId = witness.replacedRunId;
  }

  async #restartWitness(witness: Witness): Promise<void> {
    const build = this.#chooseBuild(witness.server, this.#prng.chance(0.5));
    await witness.server.start(build);
    witness.told = witness.savedTold = build.hasAnchors ? witness.savedTold : 0;
    witness.replacedRunId = witness.savedReplacedRunId;
  }

  #isCut(): boolean {
    return this.#prng.chance(this.#cutRate);
  }

  #expect(holds: boolean, violation: string): void {
    if (!holds) throw new Error(`${violation}, in step ${this.#step} of seed ${this.#seed}`);
  }

  async #contact(role: Role, witness: Witness): Promise<void> {
    if (this.#step < witness.awayUntil) return;
    const server = this.#server(role);
    const isRelayed = this.#subject === 'member' && witness.kind === 'other';
    const peerId = witness.kind === 'peer' ? witness.id : undefined;
    const { tracker } = witness.server;
    const records = witness.kind === 'peer' ? tracker.peers : isRelayed ? tracker.members : tracker.stores;
    const known = records.recall(subjectId);
    const own = server.tracker.present(peerId);
    const isForgetful =
      known !== undefined && !own.runs.some(({ runId }) => known.runs.some((run) => run.runId === runId));
    const presented = witness.server.receive(isRelayed ? { ...own, anchors: undefined } : own);
    const isAdmitted = records.admit(subjectId, presented, false) === 'admitted';
    if (role === 'copy' && isAdmitted) witness.hasRecordedCopy = true;
    const reply = records.recall(subjectId);
    const passes = server.tracker.check(reply && server.receive(reply), 'the witness', peerId);

    const fork = this.#fork;
    if (role === 'copy' && fork !== null) {
      const isUnanchored = witness.copyRunId === witness.replacedRunId;
      const isDetectable = witness.told > fork.sequence && isUnanchored && !fork.hasCopyRunOldRelease;
      if (isDetectable) {
        this.#expect(isRelayed || !isAdmitted, 'a witness of a later state admits the copy');
        this.#expect(server.tracker.isRefused, 'the copy does not exit');
        if (isForgetful) this.#tally.forgetfulCopies++;
      }
    } else if (!witness.hasRecordedCopy) {
      this.#expect(isAdmitted && passes, 'the original is refused');
      if (isForgetful) this.#tally.forgetfulOriginals++;
    } else if (fork?.isKnown === true) {
      this.#expect(!server.tracker.isRefused, 'a witness of the copy makes the original exit');
      if (isAdmitted && known?.runs.some(({ runId }) => runId === witness.copyRunId) === true) {
        witness.replacedRunId = witness.copyRunId;
        if (isForgetful) this.#tally.takeovers++;
      }
    }
    // The history goes on as if the refusal had not been saved, so that each witness gets its turn.
    if (server.tracker.isRefused) await this.#restart(role, false);
    else if (isAdmitted && passes) await this.#exchangeFrames(role, witness, records);
  }

  async #exchangeFrames(role: Role, witness: Witness, records: ModelServer['tracker']['peers']): Promise<void> {
    const server = this.#server(role);
    const { tracker } = server;
    const { kind, id } = witness;
    const hasAnchors = server.build.hasAnchors && witness.server.build.hasAnchors;
    const runId = currentRunId(tracker.present());
    this.#noteAccepted(role);
    for (let frames = 0; frames < 3 && !this.#isCut(); frames++) {
      const sequence = tracker.reportPosition(kind === 'peer' ? id : undefined);
      const isAnchored = hasAnchors && tracker.isAnchored(kind, id);
      records.advance(subjectId, runId, sequence);
      if (isAnchored) records.noteAnchored(subjectId, runId, id);
      if (isAnchored) witness.told = role === 'original' ? sequence : 0;
      if (kind === 'peer') tracker.noteAccepted();
      if (server.build.hasAnchors) tracker.anchor(kind, id);
      if (role === 'copy') witness.copyRunId = runId;
      if (this.#isCut()) {
        await server.continueBriefly();
        await this.#restart(role, false);
        return;
      }
      // Frames do not wait for the disk.
      if (this.#prng.chance(0.8)) await server.settle();
      server.write(this.#prng.int(0, 3));
    }
  }
}
