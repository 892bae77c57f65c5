import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { parseAllDocuments } from 'yaml';
import { packageRoot } from '../../src/base/package_root.js';
import { buildRelease, previousRelease, requiresRelease } from '../compat/support/releases.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

const skipWithout = (tool: string): string | false =>
  spawnSync(tool, ['--help']).error === undefined ? false : `there is no ${tool} on the PATH`;
const skip = skipWithout('helm');
/** `pip install kubernetes-validate` provides the Kubernetes schemas. */
const skipSchemas = skip === false ? skipWithout('kubernetes-validate') : skip;

const chart = `${packageRoot}/deploy/helm`;
/**
 * Helm's default Kubernetes version is set at build time, and is missing if Helm was built from its Go
 * module.
 */
const kubeVersion = ['--kube-version', '1.34.0'];

const components = ['placement', 'store', 'backup', 'mirror'];
const everyPodSetting = [
  'tls.issuer.name=ca,backup.enabled=true,backup.to=s3://bucket/skerry,imagePullSecrets[0].name=registry',
  'mirror.keyspaces={orders},mirror.source={a:4000,b:4000},mirror.sourceTlsSecret=source',
  ...components.map((name) => `${name}.nodeSelector.pool=${name},${name}.tolerations[0].key=${name}`),
].join(',');

/** The settings of each tested installation, and the number of built-in Kubernetes resources that it has. */
const installations: readonly (readonly [settings: string, resources: number])[] = [
  // The example in deploy/README.md.
  ['image.repository=registry.example.net/skerry,image.tag=latest,tls.issuer.name=my-ca-issuer', 10],
  ['tls.secrets.placement=a,tls.secrets.store=b,serviceMonitor.enabled=true,store.processes=4', 10],
  [`${everyPodSetting},backup.timeZone=UTC,backup.environmentSecret=s3,backup.encryptionKeySecret=key`, 12],
  [
    'tls.insecure=true,zones=false,placement.replicas=1,store.config.log_level=warn,store.redis=true,store.denoKv=true',
    9,
  ],
];

interface Ended {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** The fields of a Kubernetes resource that these tests read. */
interface Resource {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data?: Readonly<Record<string, string>>;
  readonly spec?: { readonly template: { readonly spec: { readonly containers: readonly Container[] } } };
}

interface Container {
  readonly lifecycle?: { readonly preStop: { readonly exec: { readonly command: readonly string[] } } };
  readonly command: readonly string[];
  readonly securityContext?: unknown;
  readonly readinessProbe?: { readonly exec?: { readonly command: readonly string[] } };
  readonly env: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: {
      readonly fieldRef?: { readonly fieldPath: string };
      readonly resourceFieldRef?: { readonly resource: string };
    };
  }[];
}

function helm(...args: string[]): Ended {
  return spawnSync('helm', args, { encoding: 'utf8' });
}

for (const [settings, resources] of installations) {
  t.test(`a cluster with ${settings} matches the Kubernetes schemas`, { skip: skipSchemas }, async (t) => {
    const linted = helm('lint', '--strict', chart, '--set', settings, ...kubeVersion);
    t.equal(linted.status, 0, linted.stdout + linted.stderr);
    const rendered = helm('template', 'db', chart, '--set', settings, ...kubeVersion);
    t.equal(rendered.status, 0, rendered.stderr);
    const checked = spawnSync('kubernetes-validate', ['--strict', '-'], { input: rendered.stdout, encoding: 'utf8' });
    t.equal(checked.status, 0, checked.stdout + checked.stderr);
    t.equal((checked.stdout + checked.stderr).match(/ passed for /g)?.length, resources);
  });
}

t.test('rejects an installation without TLS settings and says what to set', { skip }, async (t) => {
  const { status, stderr } = helm('template', 'db', chart, ...kubeVersion);
  t.not(status, 0);
  t.match(stderr, /set tls.issuer.name, tls.secrets or tls.insecure: true/);
});

t.test('names that look like numbers or booleans stay strings', { skip }, async (t) => {
  const settings = `${everyPodSetting},serviceMonitor.enabled=true,store.redis=true`;
  const { status, stdout, stderr } = helm('template', 'true', chart, '-n', '2024', '--set', settings, ...kubeVersion);
  t.equal(status, 0, stderr);
  const json = JSON.stringify(parseAllDocuments(stdout).map((document) => document.toJS() as unknown));
  t.match(json, /"namespace":"2024"/);
  t.strictSame(json.match(/"[\w./]*(namespace|name|instance)":(2024|true)/g), null);
});

t.test('rejects a release name whose pods or Services Kubernetes would reject', { skip }, async (t) => {
  const render = (name: string): Ended => helm('template', name, chart, '--set', everyPodSetting, ...kubeVersion);
  t.equal(render('a'.repeat(42)).status, 0);
  t.match(render('a'.repeat(43)).stderr, /has 43 characters.*at most 42/);
  t.match(render('1db').stderr, /must begin with a letter/);
});

t.test('the servers can listen on IPv6', { skip }, async (t) => {
  const folder = testDirectory(t);
  const settings = 'listenHost=::,store.redis=true,store.denoKv=true';
  const node = `#!/bin/sh\ncase "$1" in *skerry.js) exit 0 ;; esac\nenv; exec ${process.execPath} "$@" --check`;
  writeFileSync(join(folder, 'node'), node, { mode: 0o755 });
  for (const server of ['placement', 'store']) {
    const { status, stdout, stderr } = startPod(server, 1, folder, settings);
    t.equal(status, 0, stderr);
    t.match(stderr, /the configuration is valid/);
    t.match(stdout, /_ADDRESS=\[::\]:4\d00$/m);
    t.notOk(stdout.includes('0.0.0.0'));
  }
});

interface CertificateSpec {
  readonly secretName: string;
  readonly uris: readonly string[];
  readonly usages: readonly string[];
  readonly dnsNames?: readonly string[];
}

interface MonitorSpec {
  readonly endpoints: readonly { readonly tlsConfig: unknown; readonly relabelings: unknown }[];
}

/** Renders the chart, and returns the specs of one kind of resource by name. */
function specsOf<Spec>(kind: string, settings: string): Map<string, Spec> {
  const { status, stdout, stderr } = helm('template', 'db', chart, '-n', 'shop', '--set', settings, ...kubeVersion);
  if (status !== 0) throw new Error(stderr);
  const all = parseAllDocuments(stdout).map((document) => document.toJS() as Resource | null);
  return new Map(all.flatMap((one) => (one?.kind === kind ? [[one.metadata.name, one.spec as Spec]] : [])));
}

t.test("the stores' certificate names the Redis and Deno KV services", { skip }, async (t) => {
  const certificates = specsOf<CertificateSpec>('Certificate', 'tls.issuer.name=ca,store.redis=true,store.denoKv=true');
  for (const service of ['db-redis', 'db-deno-kv']) {
    for (const name of ['', '.shop', '.shop.svc', '.shop.svc.cluster.local'].map((suffix) => service + suffix)) {
      t.ok(certificates.get('db-store')?.dnsNames?.includes(name), name);
    }
  }
  t.strictSame(certificates.get('db-placement')?.dnsNames, ['*.db-placement.shop.svc', 'db-placement.shop.svc']);
});

t.test('Prometheus has its own key and verifies the servers', { skip }, async (t) => {
  const own = 'tls.secrets.placement=a,tls.secrets.store=b';
  for (const [tls, name] of [
    ['tls.issuer.name=ca', 'db-metrics-tls'],
    [own, 'db-metrics-tls'],
    [`${own},tls.secrets.metrics=c`, 'c'],
  ] as const) {
    const { endpoints = [] } =
      specsOf<MonitorSpec>('ServiceMonitor', `${tls},serviceMonitor.enabled=true`).get('db') ?? {};
    t.strictSame(
      endpoints.map(({ tlsConfig }) => tlsConfig),
      ['db-placement-1.db-placement.shop.svc', 'db-store-0.db-store.shop.svc'].map((serverName) => ({
        ca: { secret: { name, key: 'ca.crt' } },
        cert: { secret: { name, key: 'tls.crt' } },
        keySecret: { name, key: 'tls.key' },
        serverName,
      })),
    );
    assertMatch(
      t,
      endpoints,
      ['placement', 'store'].map((regex) => ({
        relabelings: [
          { regex, action: 'keep' },
          { targetLabel: 'job', replacement: `skerry-${regex}` },
          { targetLabel: 'skerry_cluster', replacement: 'shop/db' },
        ],
      })),
    );
  }
  const issued = specsOf<CertificateSpec>('Certificate', 'tls.issuer.name=ca,serviceMonitor.enabled=true');
  assertMatch(t, issued.get('db-metrics'), { secretName: 'db-metrics-tls', uris: ['skerry://user/prometheus'] });
  t.strictSame(issued.get('db-metrics')?.usages, ['client auth']);
});

/** Starts a server as the first container of its pod number `index` would, with /config in `folder`. */
function startPod(server: string, index: number, folder: string, settings: string, image = packageRoot): Ended {
  const rendered = helm('template', 'db', chart, '--set', `tls.insecure=true,${settings}`, ...kubeVersion);
  const resources = parseAllDocuments(rendered.stdout).map((document) => document.toJS() as Resource | null);
  const find = (kind: string, name: string) =>
    resources.find((one) => one?.kind === kind && one.metadata.name === name);
  for (const [name, text] of Object.entries(find('ConfigMap', 'db-config')?.data ?? {})) {
    writeFileSync(join(folder, name), text);
  }
  const { command = [], env = [] } = find('StatefulSet', `db-${server}`)?.spec?.template.spec.containers[0] ?? {};
  const fields = new Map([
    ['spec.nodeName', 'node'],
    ['requests.memory', String(2 ** 31)],
    ['metadata.name', `db-${server}-${index}`],
    ["metadata.labels['apps.kubernetes.io/pod-index']", `${index}`],
  ]);
  const environment: Record<string, string> = { PATH: `${folder}:${process.env['PATH']}` };
  for (const { name, value, valueFrom } of env) {
    const text =
      value ?? fields.get(valueFrom?.fieldRef?.fieldPath ?? valueFrom?.resourceFieldRef?.resource ?? '') ?? '';
    const expanded = text.replace(/\$\((\w+)\)/g, (_all, other: string) => environment[other] ?? '');
    environment[name] = expanded.replace(/^\/config/, folder);
  }
  const [program = '', ...args] = command.map((word) => word.replaceAll('/config/', `${folder}/`));
  return spawnSync(program, args, { cwd: image, env: environment, encoding: 'utf8' });
}

t.test('a member that lost its volume joins the other members, which start as before', { skip }, async (t) => {
  const folder = testDirectory(t);
  writeFileSync(join(folder, 'node'), `#!/bin/sh\nenv; exec ${process.execPath} "$@" --check`, { mode: 0o755 });
  const [first, second] = [1, 2].map((index) => startPod('placement', index, folder, 'placement.joined={2}'));
  assertMatch(t, first, { status: 0, stdout: /^SKERRY_PLACEMENT_MEMBER_ID=1$/m });
  assertMatch(t, second, {
    status: 0,
    stdout: /^SKERRY_PLACEMENT_JOIN=db-placement-1\.db-placement\.default\.svc:4000,/m,
  });
  t.match(second?.stdout, /^SKERRY_PLACEMENT_ADDRESS=db-placement-2\.db-placement\.default\.svc:4000$/m);
});

t.test('a store ends its maintenance as soon as placement responds', { skip }, async (t) => {
  const folder = testDirectory(t);
  // Placement responds on the third attempt.
  const node = `#!/bin/sh
    echo "$*"
    case "$*" in *--cancel*) echo >> "$0.tries"; [ "$(wc -l < "$0.tries")" = 3 ] ;; esac`;
  writeFileSync(join(folder, 'node'), node, { mode: 0o755 });
  writeFileSync(join(folder, 'sleep'), '#!/bin/sh', { mode: 0o755 });
  const lines = startPod('store', 0, folder, 'zones=false').stdout.trim().split('\n');
  const cancel = 'bin/skerry.js store drain db-store-0.db-store.default.svc:4100 --cancel --leaders-only';
  t.strictSame(lines.sort(), ['bin/skerry-store.js', cancel, cancel, cancel]);
});

interface PodSpec {
  readonly containers: readonly Container[];
  readonly initContainers?: readonly Container[];
}

interface WorkloadSpec {
  readonly template: { readonly spec: PodSpec };
}

function renderPod(component: string, settings: string): PodSpec | undefined {
  if (component === 'mirror')
    return specsOf<WorkloadSpec>('Deployment', settings).get('db-mirror-orders')?.template.spec;
  if (component !== 'backup')
    return specsOf<WorkloadSpec>('StatefulSet', settings).get(`db-${component}`)?.template.spec;
  return specsOf<{ jobTemplate: { spec: WorkloadSpec } }>('CronJob', settings).get('db-backup')?.jobTemplate.spec
    .template.spec;
}

t.test('every pod is restricted, and has its own scheduling settings', { skip }, async (t) => {
  for (const name of components) {
    const pod = renderPod(name, everyPodSetting);
    assertMatch(t, pod, {
      securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
      imagePullSecrets: [{ name: 'registry' }],
      nodeSelector: { pool: name },
      tolerations: [{ key: name }],
    });
    for (const { securityContext } of [...(pod?.containers ?? []), ...(pod?.initContainers ?? [])]) {
      t.strictSame(securityContext, { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } }, name);
    }
  }
});

t.test('each mirror has the credentials of both clusters, and a valid name', { skip }, async (t) => {
  const pod = renderPod('mirror', everyPodSetting);
  t.strictSame(pod?.containers[0]?.command, 'node bin/skerry.js mirror run --keyspace orders'.split(' '));
  assertMatch(t, Object.fromEntries(pod?.containers[0]?.env.map(({ name, value }) => [name, value]) ?? []), {
    SKERRY_SOURCE_PLACEMENT: 'a:4000,b:4000',
    SKERRY_MIRROR_KEEP_RUNNING: 'true',
    SKERRY_TLS_KEY: '/certs/tls.key',
    SKERRY_SOURCE_TLS_KEY: '/source-certs/tls.key',
  });
  assertMatch(t, pod, { volumes: [{ secret: { secretName: 'db-mirror-tls' } }, { secret: { secretName: 'source' } }] });
  const several = 'tls.insecure=true,mirror.keyspaces={a-b,a_b,A.b}';
  const names = [...specsOf('Deployment', `${several},mirror.source=a:4000`).keys()];
  assertMatch(t, names, ['db-mirror-a-b', /^db-mirror-a-b-[0-9a-f]{8}$/, /^db-mirror-a-b-[0-9a-f]{8}$/]);
  t.throws(() => renderPod('mirror', several), /set mirror.source/);
});

t.test('the backup job writes to a persistent destination as its own user', { skip }, async (t) => {
  const enabled = 'tls.issuer.name=ca,backup.enabled=true';
  const pod = renderPod('backup', `${enabled},backup.existingClaim=nfs,backup.extraArgs={--parallel,1}`);
  const command = 'node bin/skerry.js backup create --to /backups --incremental --keep 14 --parallel 1';
  t.strictSame(pod?.containers[0]?.command, command.split(' '));
  assertMatch(t, pod, {
    volumes: [{ secret: { secretName: 'db-backup-tls' } }, { persistentVolumeClaim: { claimName: 'nfs' } }],
  });
  t.strictSame(specsOf<CertificateSpec>('Certificate', everyPodSetting).get('db-backup')?.uris, [
    'skerry://user/backup',
  ]);
  t.throws(() => renderPod('backup', `${enabled},backup.to=/tmp`), /set backup.to to s3/);
  t.throws(() => renderPod('backup', `${enabled},backup.to=/tmp,backup.existingClaim=nfs`), /mounted at \/backups/);
  const ownSecrets = 'tls.secrets.placement=a,tls.secrets.store=b,backup.enabled=true,backup.existingClaim=nfs';
  t.throws(() => renderPod('backup', ownSecrets), /set tls.secrets.backup/);
});

t.test(
  'a pod with a new template is ready once the cluster is, and a restarted pod once its own replicas are',
  { skip },
  async (t) => {
    const folder = testDirectory(t);
    writeFileSync(join(folder, 'node'), '#!/bin/sh\n[ "$2 $3" = "cluster wait" ] && exit "$WAIT_CODE"', {
      mode: 0o755,
    });
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const port = String((server.address() as AddressInfo).port);
    const command = renderPod('store', 'tls.insecure=true')?.containers[0]?.readinessProbe?.exec?.command ?? [];
    const [program = '', ...args] = command.map((word) =>
      word === '9100' ? port : word.replaceAll('/data/', `${folder}/`),
    );
    const isReady = (revision: string, isHealthy: boolean, failure = '4'): boolean => {
      const env = {
        PATH: `${folder}:${process.env['PATH']}`,
        POD_REVISION: revision,
        SKERRY_STORE_ADVERTISE_ADDRESS: 'db-store-0:4100',
        WAIT_CODE: isHealthy ? '0' : failure,
      };
      return spawnSync(program, args, { env }).status === 0;
    };
    t.strictSame(
      [isReady('a', false), isReady('a', true), isReady('a', false), isReady('b', false)],
      [false, true, true, false],
    );
    const restart = (): void => writeFileSync(join(folder, 'ready_start'), 'an earlier container');
    restart();
    t.strictSame([isReady('a', false, '1'), isReady('a', true), isReady('a', false, '1')], [false, true, true]);
    restart();
    t.ok(isReady('a', false), 'a restarted pod does not wait for an unavailable placement');
    await once(server.close(), 'close');
    t.notOk(isReady('a', true), 'the server must be listening');
    const unchecked = specsOf('StatefulSet', 'tls.insecure=true,waitForHealth=false').get('db-store');
    assertMatch(t, unchecked, {
      template: {
        spec: {
          containers: [{ readinessProbe: { periodSeconds: 5, successThreshold: 7, tcpSocket: { port: 9100 } } }],
        },
      },
    });
  },
);

t.test('a store is sized to its memory request, unless it has a limit or a setting', { skip }, async (t) => {
  const findSource = (settings: string): string | undefined =>
    renderPod('store', `tls.insecure=true,${settings}`)?.containers[0]?.env.find(
      ({ name }) => name === 'POD_MEMORY_REQUEST',
    )?.valueFrom?.resourceFieldRef?.resource;
  t.equal(findSource('store.processes=1'), 'requests.memory');
  for (const other of ['resources.limits.memory=4Gi', 'config.memory_bytes=1GiB', 'resources=null']) {
    t.equal(findSource(`store.${other}`), undefined, other);
  }
});

// A rollback or a pinned `image.tag` runs an earlier release with this chart.
for (const release of [previousRelease, null] as const) {
  const options = skip === false && release !== null ? requiresRelease(release) : { skip };
  t.test(`the image of ${release ?? 'this version'} accepts the settings of the chart`, options, async (t) => {
    const image = release === null ? packageRoot : await buildRelease(release);
    const folder = testDirectory(t);
    const node = `#!/bin/sh\n[ "$1" = bin/skerry.js ] && exit 0\nenv; exec ${process.execPath} "$@" --check`;
    writeFileSync(join(folder, 'node'), node, { mode: 0o755 });
    const settings = 'store.redis=true,store.denoKv=true,store.processes=2';
    const [member, store] = ['placement', 'store'].map((server) => startPod(server, 1, folder, settings, image));
    for (const pod of [member, store]) assertMatch(t, pod, { status: 0, stderr: /the configuration is valid/ });
    t.ok(store?.stdout.includes(`SKERRY_STORE_MEMORY_BYTES=${2 ** 31}\n`), 'the store gets its memory request');
  });
}

t.test('a pod with several stores drains, probes and monitors each of them', { skip }, async (t) => {
  const settings = 'tls.insecure=true,store.processes=3,serviceMonitor.enabled=true';
  const folder = testDirectory(t);
  const program = `[ "$1" = bin/skerry.js ] && exec echo "$@"\nenv; exec ${process.execPath} "$@" --check`;
  writeFileSync(join(folder, 'node'), `#!/bin/sh\n${program}`, { mode: 0o755 });
  const { status, stdout } = startPod('store', 0, folder, 'store.processes=3,zones=false,store.redis=true');
  t.equal(status, 0);
  t.match(stdout, /^SKERRY_STORE_PROCESSES=3$/m);
  t.strictSame(stdout.match(/(?<=drain db-store-0\.db-store\.default\.svc:)\d+(?= --cancel)/g), [
    '4100',
    '4101',
    '4102',
  ]);
  const probe = renderPod('store', settings)?.containers[0]?.readinessProbe?.exec?.command;
  t.strictSame(probe?.slice(-3), ['9100', '9101', '9102']);
  const ports = ['metrics', 'metrics', 'metrics-1', 'metrics-2'].map((port) => ({ port }));
  assertMatch(t, specsOf<MonitorSpec>('ServiceMonitor', settings).get('db')?.endpoints, ports);
  t.match(JSON.stringify(specsOf('Service', settings).get('db-store')), /\{"name":"metrics-2","port":9102\}/);
  t.throws(() => renderPod('store', 'tls.insecure=true,store.processes=auto'), /set store.processes to a whole/);
});

t.test('a stopping pod moves its leaders regardless only if the check has failed', { skip }, async (t) => {
  const folder = testDirectory(t);
  // Only the second store is safe to stop.
  const node = `#!/bin/sh
    echo "$*"
    case "$*" in *:4101*|*--force) ;; *) exit 6 ;; esac`;
  writeFileSync(join(folder, 'node'), node, { mode: 0o755 });
  const [container] = renderPod('store', 'tls.insecure=true,store.processes=2')?.containers ?? [];
  const [program = '', ...args] = container?.lifecycle?.preStop.exec.command ?? [];
  const env = { PATH: `${folder}:${process.env['PATH']}`, SKERRY_STORE_ADVERTISE_ADDRESS: 'pod:4100' };
  const lines = spawnSync(program, args, { env, encoding: 'utf8' }).stdout.trim().split('\n');
  const drain = (port: number): string => `bin/skerry.js store drain pod:${port} --leaders-only --wait`;
  t.strictSame(lines.sort(), [drain(4100), `${drain(4100)} --force`, drain(4101)]);
});
