// The parts of the nightly tier. Every long test file that no part lists runs in `.ci/run`.

const laterSeeds = (offset) => ({
  subject: 'the next 125 seeds',
  files: [],
  reruns: ['sim/many_seeds.'],
  env: (seed) => ({ SEED: String(seed + offset) }),
});

/** A part that runs a command line instead of test files. `command` receives the first seed of the night. */
const program = (subject, command) => ({ subject, files: [], command });

const quickTestsOn = (version) =>
  program(`the quick tests on Node.js ${version}`, () => `ALL_ROUNDS=1 on_node ${version} node scripts/test.js`);

const raftMutants = (half) =>
  program('half of the mutants of the Raft core', () => `node dist/test/mutants/main.js --part ${half}/2`);

/**
 * `files` are parts of paths below test/. The files of `reruns` belong to another tier, and run again with
 * `env`, which receives the first seed of the night.
 */
export const nightlyParts = {
  runtimes: {
    subject: 'other runtimes, package managers and test runners',
    files: [
      'packages/runtimes.',
      'sim/runtimes.',
      'frontends/deno_kv/deno.',
      'client/adapters/',
      'support/setup_command.',
    ],
  },
  harper: {
    subject: 'the second RocksDB binding',
    files: ['/harper_binding.'],
  },
  releases: {
    subject: 'rollbacks, and the releases before the latest',
    files: [
      'compat/bounded_staleness.',
      'compat/cluster_version.',
      'compat/format1.',
      'compat/merges_in_flight.',
      'compat/migration.',
      'compat/mirror.',
      'compat/older_clients.',
      'compat/client_histories.',
      'compat/consumers.',
      'compat/older_upgrades.',
      'compat/placement_recovery.',
      'compat/rollback.',
      'compat/settled_layout.',
      'compat/stored_data_317fdd80.',
      'compat/stored_data_4643a14e.',
      'compat/stored_data_6c698baf.',
      'compat/stored_data_742047d5.',
      'compat/wire_version1.',
    ],
  },
  faults: {
    subject: 'network faults, fuzzers, and crashes of the tools',
    files: [
      'cluster/client_exit.',
      'cluster/network_faults.',
      'fuzz/',
      'sim/placement_loss.',
      'sim/regressions.',
      'storage/accelerator/crashes.',
      'storage/accelerator/slow_disk_contract.',
      'tools/backup/model.',
      'tools/mirror/kills.',
      'tools/mirror/large_writes.',
      'tools/mirror/partial_rollback.',
      'tools/salvage/crashes.',
    ],
  },
  recovery: {
    subject: 'the large scenario, and the recovery from lost or copied disks',
    files: [
      ...['scenario', 'accelerator', 'copied_directory', 'placement_recovery', 'recover', 'repair_time'].map(
        (name) => `cluster/${name}.`,
      ),
      'cluster/admin_script.',
      'cluster/blob_files.',
      'tools/salvage/salvage.',
    ],
  },
  contract: {
    subject: 'the guarantees of all clients and frontends, with TLS and without',
    files: ['contract/'],
  },
  clients: {
    subject: 'concurrent workloads of the JavaScript, Go and Python clients',
    files: ['clients/bank.', 'clients/histories.', 'clients/mixed.'],
  },
  embedded: {
    subject: 'the embedded database: its host process, takeovers, power cuts and growth',
    files: [
      'embedded/guest.',
      'embedded/takeover.',
      'embedded/growth.',
      'embedded/mishaps.',
      'embedded/damage.',
      'embedded/hosts.',
      'embedded/transfers.',
    ],
  },
  tools: {
    subject: 'the benchmarks, the playground, the dashboard and the release script',
    files: ['bench/', 'examples/sqlite_copy.', 'tools/cli/playground.', 'tools/dashboard/', 'tidy/ci_release.'],
  },
  commands: {
    subject: 'further tests of the command, backups and mirrors',
    files: [
      ...['debug_bundle', 'kv_with_application', 'lock', 'meta', 'placement_member', 'store_inspect', 'usage'].map(
        (name) => `tools/cli/${name}.`,
      ),
      ...['tools/backup/point_in_time.', 'tools/backup/s3.', 'tools/mirror/faults.', 'store/supervisor/'],
    ],
  },
  load: {
    subject: 'overload, large values, large keyspaces and many sites',
    files: [
      'server/setting_bounds.',
      ...['client/core/outcomes.', 'client/core/overload.', 'client/core/routing.', 'client/core/transactions/large.'],
      ...['frontends/redis/large_', 'frontends/redis/memory_budget.', 'quotas/rate_limit.', 'store/kv/large_values.'],
      ...['consensus/host/log_full.', 'consensus/log/damage.', 'storage/size_map.', 'storage/rocksdb_readers.'],
      ...['placement/planning/sim_cases.', 'placement/services/large_keyspace.', 'cluster/hostile.', 'cluster/sites.'],
    ],
  },
  model: {
    subject: 'the largest cases of the model of splits and merges',
    files: ['lifecycle_model/large_cases.'],
  },
  seeds: {
    subject: '125 seeds of the simulator',
    files: ['sim/many_seeds.'],
    env: (seed) => ({ SEED: String(seed) }),
  },
  seeds2: laterSeeds(125),
  seeds3: laterSeeds(250),
  seeds4: laterSeeds(375),
  lifecycle: {
    subject: '600 seeds of the profiles for splits, merges and moves',
    files: [],
    reruns: ['sim/many_seeds.'],
    env: (seed) => ({ SEED: String(seed), SEED_COUNT: '600', FOCUS: 'lifecycle' }),
  },
  layouts: {
    subject: '5,000 random clusters in which the planner must agree with brute force',
    files: [],
    reruns: ['placement/planning/layouts.'],
    env: (seed) => ({ SEED: String(seed), SEED_COUNT: '5000' }),
  },
  random: {
    subject: 'the other randomized tests, with new seeds',
    files: ['storage/harper_histories.'],
    reruns: [
      'cluster/network_partitions.',
      'consensus/host/chaos.',
      'consensus/log/ancestry/histories.',
      'consensus/log/model.',
      'raft/random_group.',
      'frontends/redis/extremes.',
      'frontends/redis/random_pipelines.',
      'frontends/redis/rank_index.',
      'sim/recovery/disasters.',
      'storage/rocksdb_metamorphic.',
      'tools/mirror/random_commands.',
    ],
    env: (seed) => ({ SEED: String(seed), HISTORY_STEPS: '7' }),
  },
  node22: quickTestsOn(22),
  node26: quickTestsOn(26),
  mutants: raftMutants(1),
  mutants2: raftMutants(2),
  'sim-mutants': program(
    'the mutants of the simulator',
    (seed) => `node dist/test/sim/main.js --mutants --seed ${seed}`,
  ),
  fuzz: program('15 minutes of the fuzzers', (seed) => `node dist/test/fuzz/main.js --minutes 15 --seed ${seed}`),
  'harper-upgrade': program(
    'the upgrade of the release check on the second binding',
    () => 'TAP_TIMEOUT=1500 node dist/test/release/combined_upgrade_harper.js',
  ),
  kills: program('50 kills of all stores, and 10 power cuts', () =>
    [
      'KILLS=50 SHARDS=64 node dist/test/cluster/scenario.long.test.js',
      'CUTS=10 node dist/test/cluster/power_cut.long.test.js',
    ].join(' && '),
  ),
  changes: program(
    '10 minutes of kills, splits and leader transfers',
    () => 'MINUTES=10 SHARDS=64 node dist/test/cluster/scenario.long.test.js',
  ),
  network: program(
    '15 minutes of network faults',
    (seed) => `SEED=${seed} MINUTES=15 node dist/test/cluster/network_faults.long.test.js`,
  ),
  partitions: program(
    '10 minutes of partitions',
    () => 'MINUTES=10 node dist/test/cluster/network_partitions.long.test.js',
  ),
  soak: program(
    '25 minutes of splits, moves, merges and kills',
    () => 'node dist/test/release/soak.js --minutes 25 --changes 30',
  ),
};

export const isLong = (file) => /\.long\.test\.[jt]s$/.test(file);

export const matches = (file, pattern) => file.includes(pattern.startsWith('/') ? pattern : `test/${pattern}`);

/** Returns `quick`, `long`, or the name of the nightly part to which a test file belongs. */
export function findTier(file) {
  if (!isLong(file)) return 'quick';
  const isListed = ([, { files }]) => files.some((pattern) => matches(file, pattern));
  return Object.entries(nightlyParts).find(isListed)?.[0] ?? 'long';
}

export const isInPart = (file, name) =>
  findTier(file) === name || (nightlyParts[name].reruns ?? []).some((pattern) => matches(file, pattern));
