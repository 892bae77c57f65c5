// The layers of ARCHITECTURE.md, and the lint rule that enforces them.
import { dirname, join, relative, sep } from 'node:path';

const root = join(import.meta.dirname, '..');

/** The top-level folders, from the lowest to the highest. No folder may import a later one. */
const order = [
  ...['src/base', 'src/gen', 'src/model', 'src/access', 'src/raft', 'src/net', 'src/storage', 'src/consensus'],
  ...['src/server', 'src/client', 'src/frontends', 'store', 'placement', 'src/embedded', 'src/tools'],
  ...['src/migration', 'src/testing'],
];

const contract = ['src/base', 'src/model', 'src/gen'];
const codecs = [...contract, 'src/net/wire'];
const network = [...codecs, 'src/net/tls', 'src/net/rpc', 'src/net/transport', 'src/access'];
const kernel = [...network, 'src/raft', 'src/consensus', 'src/storage'];
const server = [...kernel, 'src/server'];
const servers = [...server, 'store', 'placement'];
const frontends = ['redis', 'deno_kv', 'gateway'].map((name) => `src/frontends/${name}/index.js`);
const placementCore = [...kernel, 'placement/state', 'placement/limits.js', 'placement/typed_failure.js'];

/**
 * What each directory or file may import besides itself. The longest path that matches a file applies, and a
 * file that matches none may import nothing.
 */
const allowedImports = {
  'src/base': [],
  'src/model': contract,
  'src/model/text_form': [],
  'src/raft': ['src/base'],
  'src/net/wire': [...contract, 'src/raft'],
  'src/consensus/log': [...codecs, 'src/raft'],
  'src/storage': codecs,
  'src/access': contract,
  'src/net/tls': contract,
  'src/net/rpc': [...contract, 'src/net/tls'],
  'src/net/transport': [...network, 'src/raft'],
  'src/consensus/host': kernel,
  'src/server': kernel,
  store: server,
  // This file assembles the process, and is the only part of a store that knows the frontends.
  'store/store_server.ts': [...server, 'store', ...frontends, 'src/frontends/shared'],
  placement: server,
  'placement/state': [...placementCore, 'placement/planning/rules/placement_rules.js', 'placement/scrub/verdict.js'],
  'placement/planning': [
    ...placementCore,
    'placement/view',
    'placement/operators',
    'placement/paced_work.js',
    'placement/list_text.js',
  ],
  'src/client': network,
  // Flow control sees requests through its own interface, and knows nothing of the router.
  'src/client/core/load': [
    ...contract,
    'src/client/errors.js',
    'src/client/limits.js',
    'src/client/core/power_of_two.js',
  ],
  'src/client/adapters': ['src/model/text_form', 'src/client'],
  'src/client/adapters/opentelemetry.ts': [...contract, 'src/client'],
  'src/frontends/shared': [...contract, 'src/access', 'src/client'],
  'src/frontends/redis': [
    ...contract,
    'src/frontends/shared',
    'src/access',
    'src/net/tls',
    'src/net/transport',
    'src/client',
    'src/net/wire/frontend_rows.js',
  ],
  'src/frontends/deno_kv': [...codecs, 'src/access', 'src/net/transport', 'src/client', 'src/frontends/shared'],
  'src/frontends/gateway': [...network, 'src/client', 'src/frontends/shared'],
  'src/migration': [...servers, 'src/tools/salvage/directory_format.js'],
  'src/embedded': [...servers, 'src/client'],
  'src/tools/backup': [...network, 'src/storage', 'src/client'],
  'src/tools/mirror': [...network, 'src/client', 'src/tools/backup'],
  'src/tools/certificates': contract,
  'src/tools/deploy': [...contract, 'src/tools/certificates'],
  'src/tools/local_cluster': [...contract, 'src/client', 'src/tools/certificates'],
  'src/tools/salvage': [...servers, 'src/tools/backup'],
  'src/tools/cli': [...network, 'src/consensus/log', 'src/client', 'src/embedded', 'src/tools', 'store', 'placement'],
  'src/tools/cli/serve': [...servers, 'src/embedded', 'src/tools/certificates'],
  // Browsers load the dashboard without bundling, and placement serves only these other files.
  'src/tools/dashboard': ['src/model/text_form', 'src/model/dashboard_responses.js'],
  'src/testing': [...servers, 'src/client', 'src/tools/local_cluster'],
};

/** Exceptions to the table above. The command line reaches placement's state only through its services. */
const forbiddenImports = { 'src/tools/cli': ['placement/state'] };

/** The entry files of the programs. Only they may import src/migration, and they pass its parts to the core. */
const entryFiles = [
  'src/testing/machines/store_machine.ts',
  ...['store/run_store.ts', 'placement/run_placement.ts', 'src/embedded/server_pair.ts'],
  ...['src/tools/salvage/index.ts', 'src/tools/cli/commands/recover_placement_command.ts'],
  'src/testing/machines/placement_machine.ts',
];

const isWithin = (path, prefix) => path === prefix || path.startsWith(`${prefix}/`);
const fromRoot = (path) => relative(root, path).split(sep).join('/');
const modules = Object.keys(allowedImports).sort((a, b) => b.length - a.length);

const rank = (path) => order.findIndex((folder) => isWithin(path, folder));
for (const [module, targets] of Object.entries(allowedImports)) {
  const higher = targets.find((target) => rank(target) > rank(module));
  if (higher !== undefined) throw new Error(`${module} must not be allowed to import ${higher}, which is not below it`);
}

/** Checks static, dynamic and type-only imports, and re-exports. */
export const layers = {
  create(context) {
    const file = fromRoot(context.filename);
    const module = modules.find((prefix) => isWithin(file, prefix));
    const allowed = module === undefined ? [] : [module, ...allowedImports[module]];
    if (entryFiles.includes(file)) allowed.push('src/migration');
    const forbidden = forbiddenImports[module] ?? [];
    const check = ({ source }) => {
      if (typeof source?.value !== 'string' || !source.value.startsWith('.')) return;
      const target = fromRoot(join(dirname(context.filename), source.value));
      const covers = (prefix) => isWithin(target, prefix);
      if (allowed.some(covers) && !forbidden.some(covers)) return;
      const message = `${module ?? 'A file outside all layers'} must not import ${target} (scripts/layers.js).`;
      context.report({ node: source, message });
    };
    return { 'ImportDeclaration, ImportExpression, ExportAllDeclaration, ExportNamedDeclaration, TSImportType': check };
  },
};
