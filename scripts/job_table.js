// The jobs that scripts/jobs.js runs. Every test file belongs to exactly one of them.
//   subject   what the job tests
//   in        the selections that include it: `ci` for .ci/run, and `release` for .ci/release
//   files     the long test files that it owns, as prefixes of their paths below test/
//   command   a command line that runs instead of the files; it finds the job's seed in $S
//   covers    the prefixes of the paths whose changes make its result stale; without them, all paths do
//   setup     in CI, a command after which the job continues in the background, beside the next one

const servers = 'src/raft src/consensus src/model src/net src/storage src/server proto store placement';
const entryPoints = `${servers} src/client src/frontends src/access clients`;
const simulator = `${entryPoints} src/testing test/sim test/linearizability`;
const formats = `${entryPoints} src/migration src/embedded src/tools test/compat test/release`;
const tools = `${servers} src/client src/tools`;

const test = 'node scripts/test.js --seed $S';
const release = ['release'];
const below = (directory, names) => names.split(/\s+/).map((name) => `${directory}/${name}.`);

export const jobs = {
  quick: {
    subject: 'All quick files, with all rounds',
    in: ['ci', 'release'],
    command: 'ALL_ROUNDS=1 npm test -- --seed $S',
  },
  check: {
    subject: 'Formatting, lint, types, generated code and packages',
    in: ['ci', 'release'],
    // The checks begin with this build, which must not change files while the next job loads them.
    setup: 'npm run --silent build:product',
    command: 'nice -n 10 npm run check',
  },
  long: { subject: 'The long files that no other job owns', in: ['ci', 'release'] },

  install: { subject: 'An installation from a git URL', in: release, command: 'node dist/test/release/git_install.js' },
  deployment: {
    subject: 'The deployment guide, on machines that have only the server package',
    in: release,
    files: ['deploy/guide.'],
  },
  conformance: {
    subject: "The scripted cases of Raft, and Go's verification of certificates",
    in: release,
    command: 'node dist/test/conformance/main.js test/conformance/cases && node dist/test/interop/main.js',
  },
  upgrade: {
    subject: 'An upgrade of a cluster, its standby and all clients under load',
    in: release,
    command: 'node dist/test/release/combined_upgrade.js',
  },
  rollback: {
    subject: 'Rollbacks, also during a merge',
    in: release,
    files: below('compat', 'rollback merges_in_flight'),
  },
  seeds: {
    subject: '125 seeds of the simulator',
    in: release,
    files: ['sim/many_seeds.'],
    command: `SEED=$S ${test} --job seeds`,
  },
  lifecycle: {
    subject: '600 seeds of the profiles for splits, merges and moves',
    in: release,
    command: 'node dist/test/sim/main.js --focus lifecycle --seeds $S..$((S + 599))',
  },
  scenario: {
    subject: 'Kills, moves and network faults on real processes',
    in: release,
    files: below('cluster', 'scenario network_faults'),
    command: `SEED=$S SEED_COUNT=2 ${test} --job scenario`,
  },
  harper: {
    subject: 'The engine, kills and power cuts on the second RocksDB binding',
    in: release,
    files: ['cluster', 'compat', 'storage'].map((directory) => `${directory}/harper_binding.`),
  },
  contract: { subject: 'The guarantees of all clients and frontends', in: release, files: ['contract/'] },
  overload: { subject: 'An overloaded client', in: release, files: ['client/core/overload.'] },
  soak: {
    subject: '4 minutes of splits, moves, merges and kills; it needs an idle machine',
    in: release,
    command: 'node dist/test/release/soak.js --minutes 4 --changes 20',
  },

  'stored-data': {
    subject: 'The directories and backups of the older releases, and their upgrade',
    files: below(
      'compat',
      `format1 migration old_clients placement_recovery settled_layout stopped_upgrade upgrade_crashes
       stored_data_4643a14e stored_data_919ebc38 stored_data_317fdd80 stored_data_6c698baf stored_data_742047d5
       stored_data_92f21a8c stored_data_50163e2a`,
    ),
    covers: formats,
  },
  regressions: {
    subject: 'The bugs that the simulator has found, and the loss of placement',
    files: below('sim', 'regressions placement_loss'),
    covers: simulator,
  },
  runtimes: {
    subject: 'Other versions of Node.js, Bun, Deno, pnpm, test runners and the adapters',
    files: ['packages/runtimes.', 'sim/runtimes.', 'frontends/deno_kv/deno.', 'client/adapters/', 'support/'],
    covers: 'src/client src/testing src/frontends/deno_kv scripts package.json',
  },
  faults: {
    subject: 'Fuzzers, and crashes of clients, engines, backups, mirrors and salvage',
    files: [
      ...['fuzz/', 'cluster/client_exit.', ...below('storage/accelerator', 'crashes slow_disk_contract')],
      ...below('tools', 'backup/model mirror/kills mirror/large_writes mirror/partial_rollback salvage/crashes'),
    ],
    covers: `${tools} src/access src/frontends`,
  },
  recovery: {
    subject: 'The recovery from lost or copied disks',
    files: [
      ...below(
        'cluster',
        'accelerator admin_script blob_files copied_directory move_crashes placement_recovery recover repair_time',
      ),
      'tools/salvage/salvage.',
    ],
    covers: tools,
  },
  clients: {
    subject: 'Concurrent workloads of the JavaScript, Go and Python clients',
    files: below('clients', 'bank collections histories mixed'),
    covers: entryPoints,
  },
  embedded: {
    subject: 'The embedded database: its host process, takeovers, power cuts and growth',
    files: below('embedded', 'damage growth guest hosts mishaps takeover transfers'),
    covers: `${servers} src/embedded src/client/core`,
  },
  tools: {
    subject: 'The benchmarks, the playground and the dashboard',
    files: ['bench/', 'examples/sqlite_copy.', 'tools/cli/playground.', 'tools/dashboard/'],
    covers: 'bench examples src/tools placement/dashboard',
  },
  commands: {
    subject: 'Further tests of the `skerry` command, backups, mirrors and the supervisor',
    files: [
      ...below('tools/cli', 'debug_bundle kv_with_application lock meta placement_member store_inspect usage'),
      ...[...below('tools', 'backup/point_in_time backup/s3 mirror/faults'), 'store/supervisor/'],
    ],
    covers: 'src/tools store/supervisor',
  },
  load: {
    subject: 'Large values, large keyspaces, full logs and many sites',
    files: [
      ...below('client/core', 'outcomes routing transactions/large'),
      ...['frontends/redis/large_', 'frontends/redis/memory_budget.', 'quotas/rate_limit.', 'store/kv/large_values.'],
      ...['consensus/host/log_full.', 'consensus/log/damage.', 'storage/size_map.', 'storage/rocksdb_readers.'],
      ...['placement/planning/sim_cases.', 'placement/services/large_keyspace.', 'cluster/hostile.', 'cluster/sites.'],
      'server/setting_bounds.',
    ],
    covers: `${servers} src/client/core src/frontends/redis`,
  },
  'disk-space': {
    subject: 'Both promises about disk space, with new seeds and each binding; it needs an idle machine',
    files: ['cluster/disk_space/'],
    // With both seeds in one process, a file can exceed its time limit on two cores.
    command: ['$S', '$((S + 1))']
      .map((seed) => `SEED=${seed} SEED_COUNT=1 STEPS=24 LIVE_MIB=800 ${test} --job disk-space`)
      .join(' && '),
    covers: 'src/storage src/consensus/log store/disk_watch.ts store/snapshots test/cluster/disk_space',
  },
  model: {
    subject: 'The largest cases of the model of splits and merges',
    files: ['lifecycle_model/large_cases.'],
    covers: 'src/model/shard_lifecycle.ts',
  },
  'harper-random': {
    subject: 'New random histories of the engine on the second RocksDB binding',
    files: ['storage/harper_histories.'],
    command: `SEED=$S ${test} --job harper-random`,
    covers: 'src/storage',
  },
  random: {
    subject: 'The other randomized tests, with new seeds',
    command: `SEED=$S HISTORY_STEPS=7 ${test} storage/rocksdb_metamorphic. raft/random_group. \
      consensus/host/chaos. consensus/log/ancestry/histories. consensus/log/model. cluster/network_partitions. \
      redis/extremes. redis/random_pipelines. redis/rank_index. sim/recovery/disasters. mirror/random_commands. && \
      SEED=$S SEED_COUNT=30 ${test} placement/fickle_operator. ancestry/long_histories. && \
      SEED=$S SEED_COUNT=10 ${test} collections/model.`,
  },
  'admin-limits': {
    subject: 'Every field of every admin request, and the catalog, at and beyond their limits',
    files: below('placement', 'catalog_limits field_limits oversized_entry'),
    command: `SEED=$S ${test} --job admin-limits`,
    covers: 'placement proto src/access src/net/rpc test/fuzz',
  },
  layouts: {
    subject: '5,000 random clusters in which the planner must agree with brute force',
    command: `SEED=$S SEED_COUNT=5000 ${test} placement/planning/layouts.`,
    covers: 'placement/planning test/placement/planning',
  },
  'more-seeds': {
    subject: '375 further seeds of the simulator',
    command: 'node dist/test/sim/main.js --seeds $((S + 125))..$((S + 499))',
    covers: simulator,
  },
  mutants: {
    subject: 'The tests of the Raft core detect all of its mutants',
    command: 'node dist/test/mutants/main.js',
    covers: 'src/raft test/raft test/mutants',
  },
  'sim-mutants': {
    subject: 'The simulator detects all of its mutants',
    command: 'node dist/test/sim/main.js --mutants --seed $S',
    covers: simulator,
  },
  fuzz: {
    subject: '15 minutes of the fuzzers of all decoders',
    command: 'node dist/test/fuzz/main.js --minutes 15 --seed $S',
    covers: `${entryPoints} test/fuzz`,
  },
  'harper-upgrade': {
    subject: 'The job `upgrade` on the second RocksDB binding',
    command: 'node dist/test/release/combined_upgrade_harper.js',
    covers: formats,
  },
  kills: {
    subject: '50 kills of all stores, 10 power cuts, and 10 minutes of kills during splits',
    command: `KILLS=50 SHARDS=64 node dist/test/cluster/scenario.long.test.js && \
      CUTS=10 node dist/test/cluster/power_cut.long.test.js && \
      MINUTES=10 SHARDS=64 node dist/test/cluster/scenario.long.test.js`,
    covers: `${servers} test/cluster`,
  },
  'move-crashes': {
    subject: 'A kill and a power cut at every step of a replica move',
    command: 'STRIDE=1 node dist/test/cluster/move_crashes.long.test.js',
    covers: 'src/storage src/consensus/host/snapshots store/snapshots store/replicas test/cluster',
  },
  network: {
    subject: '15 minutes of network faults, and 10 minutes of partitions',
    command: `SEED=$S MINUTES=15 node dist/test/cluster/network_faults.long.test.js && \
      SEED=$S MINUTES=10 node dist/test/cluster/network_partitions.long.test.js`,
    covers: 'src/net src/client/core/connections test/cluster',
  },
  outages: {
    subject: 'Servers that return under load after up to 10 minutes; it needs an idle machine',
    command: 'node dist/test/outages/main.js',
    covers: `${servers} src/client test/outages`,
  },
  'long-soak': {
    subject: 'The job `soak` for 25 minutes',
    command: 'node dist/test/release/soak.js --minutes 25 --changes 30',
    covers: `${servers} src/client/core test/release`,
  },
  figures: {
    subject: 'All published benchmarks, with etcd and Valkey; it needs an idle machine',
    // A job that changed the page would not be recorded.
    command: 'node dist/bench/main.js report --write no',
    covers: `${entryPoints} src/embedded bench`,
  },
};

export const isLong = (file) => /\.long\.test\.[jt]s$/.test(file);

/** Returns the name of the job that owns a test file. */
export function findJob(file) {
  const owns = (name) => jobs[name].files?.some((prefix) => file.replace(/^dist\//, '').startsWith(`test/${prefix}`));
  return isLong(file) ? (Object.keys(jobs).find(owns) ?? 'long') : 'quick';
}
