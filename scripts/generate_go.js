// Generates the messages of the Go client. It needs Go.
//   node scripts/generate_go.js [DIRECTORY]      the default is clients/go/internal/pb
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
const output = resolve(process.argv[2] ?? join(root, 'clients/go/internal/pb'));

const placementCalls = ['GetClusterInfo', 'GetKeyspace', 'AllocateIds', 'ListRoutes', 'WatchRoutes'];
const gatewayCalls = [
  ...['Range', 'Write', 'Watch', 'Changes', 'Lock', 'GetMany', 'Count', 'DeleteRange', 'Transaction'],
  ...['ResolveTransaction', 'Enqueue', 'Consume', 'CountMessages', 'RenewLease', 'ReleaseLease', 'GetLock'],
  ...['WatchLock', 'WriteAndEnqueue', 'RenewClaims', 'SettleClaims', 'GetTime'],
];
const messagesOf = (call) => [`${call}Request`, `${call}Response`];
const types = [
  ...[...placementCalls, 'Batch'].flatMap(messagesOf).map((name) => `v1.${name}`),
  ...gatewayCalls.flatMap(messagesOf).map((name) => `gateway.v1.${name}`),
];
/** The parts of the batch stream that the client does not use. The fields of these types are left out. */
const unusedTypes = [
  ...['TransactionStep', 'Swap', 'KeyList', 'ScanOp', 'WatchMore', 'CopyOp', 'HistoryOp', 'ReadSnapshotOp'],
  ...['RowsResult', 'WatchResult', 'CopyPage', 'HistoryResult', 'ReadSnapshotResult', 'RunResult'],
].map((name) => `v1.${name}`);

/**
 * Copies the protos under other names. A Go program panics at startup if two of its packages register the
 * same name, and an application may have generated its own code from these files.
 */
function copyRenamed(directory) {
  const names = readdirSync(join(root, 'proto/skerry'), { recursive: true }).filter((name) => name.endsWith('.proto'));
  for (const name of names) {
    const text = readFileSync(join(root, 'proto/skerry', name), 'utf8');
    const path = join(directory, 'skerry_go', name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text.replace(/\bskerry(?=[./](v1|gateway|deno)\b)/g, 'skerry_go'));
  }
}

const directory = mkdtempSync(join(tmpdir(), 'skerry-go-'));
try {
  const buf = (...args) =>
    execFileSync(join(root, 'node_modules/.bin/buf'), args, { cwd: join(root, 'clients/go'), stdio: 'inherit' });
  const image = join(directory, 'image.binpb');
  copyRenamed(join(directory, 'proto'));
  // Without the comments, the code changes only when a message does.
  buf('build', join(directory, 'proto'), '--exclude-source-info', '-o', image);
  const qualify = (name) => `skerry_go.${name}`;
  const goPackage = (path, value) => ({ file_option: 'go_package', path, value });
  const template = {
    version: 'v2',
    clean: true,
    inputs: [{ binary_image: image, types: types.map(qualify), exclude_types: unusedTypes.map(qualify) }],
    managed: {
      enabled: true,
      override: [
        goPackage('skerry_go/v1', 'skerry/internal/pb/kvpb'),
        goPackage('skerry_go/gateway', 'skerry/internal/pb/gatewaypb'),
      ],
    },
    plugins: [
      {
        local: ['go', 'run', 'google.golang.org/protobuf/cmd/protoc-gen-go'],
        out: output,
        // A file counts as an import if it has none of the listed types, but only those of their fields.
        include_imports: true,
        opt: 'module=skerry/internal/pb',
      },
    ],
  };
  buf('generate', '--template', JSON.stringify(template));
} finally {
  rmSync(directory, { recursive: true });
}
