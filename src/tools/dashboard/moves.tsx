import type { Balance } from '../../model/dashboard_responses.js';
import { Copied } from './copies.js';
import { bytes, count, duration } from './format.js';
import { KeyspaceLink, Operators, StoreLink, Table } from './parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import type { View } from './view.js';

/** Shows placement's running and finished operators, with their reasons. */
export const moves: View<'moves'> = {
  title: 'Moves',
  everyMs: 1_000,
  show: ({ running, runningLeftOut, ended, drains, balance, policies = [] }) => (
    <>
      <h2>In progress</h2>
      <Operators label="In progress" operators={running} none="No moves are in progress." />
      {runningLeftOut > 0 && <p>{`${count(runningLeftOut)} more are in progress.`}</p>}
      {balance !== undefined && <Balancing balance={balance} />}
      {drains.length > 0 && (
        <>
          <h2>Stores being drained</h2>
          <Table
            label="Stores being drained"
            wraps
            rows={drains}
            keyOf={({ storeId }) => storeId}
            none=""
            columns={[
              { title: 'Store', cell: ({ storeId }) => <StoreLink id={storeId} /> },
              { title: 'State', cell: ({ state }) => state },
              { title: 'Copied', cell: ({ progress }) => <Copied progress={progress} /> },
              { title: 'Leaders left', isNumber: true, cell: ({ leaders }) => count(leaders) },
              { title: 'Replicas left', isNumber: true, cell: ({ replicas }) => count(replicas) },
              { title: 'Their size', isNumber: true, cell: ({ bytes: left }) => bytes(left) },
              {
                title: 'Time left',
                isNumber: true,
                cell: ({ remainingMs }) => (remainingMs === null ? 'unknown' : duration(remainingMs)),
              },
            ]}
          />
        </>
      )}
      {policies.length > 0 && (
        <>
          <h2>Policies being applied</h2>
          <Table
            label="Policies being applied"
            wraps
            rows={policies}
            keyOf={({ keyspace }) => keyspace}
            none=""
            columns={[
              { title: 'Keyspace', cell: ({ keyspace }) => <KeyspaceLink name={keyspace} /> },
              { title: 'Copied', cell: ({ progress }) => <Copied progress={progress} /> },
            ]}
          />
        </>
      )}
      <h2>Finished</h2>
      <Operators label="Finished" operators={ended} none="No moves have finished yet." />
    </>
  ),
};

function Balancing({ balance }: { balance: Balance }): VNode {
  return (
    <>
      <h2>Balancing</h2>
      <Table
        label="Balancing"
        wraps
        rows={[balance]}
        keyOf={() => 0}
        none=""
        columns={[
          { title: 'Copied', cell: ({ progress }) => <Copied progress={progress} /> },
          { title: 'Leaders left', isNumber: true, cell: ({ leaders }) => count(leaders) },
          { title: 'Replicas left', isNumber: true, cell: ({ replicas }) => count(replicas) },
          {
            title: 'Time left',
            isNumber: true,
            cell: ({ remainingMs }) => (remainingMs === null ? 'unknown' : duration(remainingMs)),
          },
        ]}
      />
      {balance.obstacles.map(({ wants, heldBy }) => (
        <p key={wants + heldBy}>{`Placement cannot ${wants}: ${heldBy}.`}</p>
      ))}
    </>
  );
}
