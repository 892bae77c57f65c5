import type { StoreCommand } from '../../../src/gen/skerry/v1/placement.js';
import { OperatorController } from '../../../placement/operators/controller.js';
import { IdPool } from '../../../placement/operators/id_pool.js';
import type { Operator } from '../../../placement/operators/operator.js';
import type { FixedView } from './fixed_view.js';
import { fixedView } from './fixed_view.js';

/** A controller on a fixed view, with a record of its commands and finished operators. */
export interface Driven extends FixedView {
  readonly controller: OperatorController;
  readonly sent: readonly { readonly storeId: number; readonly command: StoreCommand }[];
  /** The kinds of the commands that were sent. */
  readonly sentKinds: readonly string[];
  readonly ended: readonly Operator[];
}

export function drive(fixed: FixedView, ids = poolFrom(1_000)): Driven {
  const sent: { readonly storeId: number; readonly command: StoreCommand }[] = [];
  const sentKinds: string[] = [];
  const ended: Operator[] = [];
  const controller = new OperatorController({
    view: fixed.view,
    table: fixed.operators,
    ids,
    send: (storeId, command) => {
      sent.push({ storeId, command });
      sentKinds.push(command.command?.$case ?? '');
    },
    finished: (operator) => ended.push(operator),
  });
  return { ...fixed, controller, sent, sentKinds, ended };
}

function poolFrom(firstId: number): IdPool {
  const ids = new IdPool((count) => ids.add(firstId, count));
  ids.refillIfLow();
  return ids;
}

/** Creates a controller for four stores and two adjacent shards, both on stores 1 and 2. */
export function driveNeighbours(): Driven {
  const shard = { replicas: { 1: 'v', 2: 'v' } as const, leader: 1, bytes: 1 };
  return drive(fixedView({ stores: [{}, {}, {}, {}], shards: [shard, shard] }));
}
