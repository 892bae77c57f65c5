// The lint rules that enforce the architecture: which directories are pure, and which imports are allowed.
import tseslint from 'typescript-eslint';
import { exactPowers } from './scripts/exact_powers.js';
import { layers } from './scripts/layers.js';

const pureFolders = ['src/base', 'src/model', 'src/raft', 'src/net/wire', 'placement/state', 'placement/planning'];
/** Files in pure directories that are exempt, because they are the boundary to the environment. */
const boundaryFiles = [
  'src/base/config/load_config.ts',
  'src/base/config/tilde_path.ts',
  'src/base/config/yaml_text.ts',
  'src/base/locks/*.ts',
  'src/base/file_calls.ts',
  'src/base/node_runtime.ts',
  'src/base/package_root.ts',
  'src/base/real_time.ts',
  'src/base/private_path.ts',
  'src/base/replace_file.ts',
  'src/base/resident_memory.ts',
  'src/base/text_digest.ts',
  'src/tools/dashboard/vendor/*.d.ts',
];

const noIo = [
  {
    selector:
      'AwaitExpression, FunctionDeclaration[async=true], FunctionExpression[async=true], ArrowFunctionExpression[async=true]',
    message: 'Pure folders are synchronous.',
  },
  { selector: "MemberExpression[object.name='Math'][property.name='random']", message: 'Randomness is passed in.' },
  { selector: "MemberExpression[object.name='Date'][property.name='now']", message: 'Time is passed in.' },
  { selector: "NewExpression[callee.name='Date']", message: 'Time is passed in.' },
];
const noGlobals = [
  'setTimeout',
  'setInterval',
  'setImmediate',
  'queueMicrotask',
  'process',
  'performance',
  'fetch',
  'console',
].map((name) => ({
  name,
  message: 'Pure folders have no I/O, clock or scheduler of their own.',
}));

/** Guards the globals that Jest, Vitest and node:test replace when a user's test enables fake timers. */
const message = 'Fake timers replace this: use a Runtime, src/base/real_time.ts or src/base/microtask.ts.';
const timerNames = ['Timeout', 'Interval', 'Immediate'].flatMap((kind) => [`set${kind}`, `clear${kind}`]);
const fakedNames = [...timerNames, 'queueMicrotask', 'performance'];
const realDateSelectors = [
  "MemberExpression[object.name='Date'][property.name='now']",
  ":matches(NewExpression[arguments.length=0], CallExpression)[callee.name='Date']",
];
const fakedSyntax = [
  ...realDateSelectors,
  "MemberExpression[object.name='process'][property.name=/^(nextTick|hrtime)$/]",
  `MemberExpression[object.name=/^global(This)?$/][property.name=/^(Date|${fakedNames.join('|')})$/]`,
  'ImportDeclaration[source.value=/^(node:)?timers/]',
  'ImportSpecifier[imported.name=/^(performance|nextTick|hrtime|nodeRuntime)$/]',
].map((selector) => ({ selector, message }));
const storageClockMessage = 'The storage thread receives its time as a StorageClock.';
const storageClockSyntax = [
  ...realDateSelectors,
  "MemberExpression[object.name='process'][property.name=/^(hrtime|uptime)$/]",
  'MemberExpression[object.name=/^global(This)?$/][property.name=/^(Date|performance)$/]',
  'ImportDeclaration[source.value=/perf_hooks$|real_time|node_runtime/]',
].map((selector) => ({ selector, message: storageClockMessage }));
/** Code that only runs in a process of its own, or in a browser. All other code may run in a user's test. */
const ownProcessFiles = [
  'src/tools/cli/*.ts',
  'src/tools/cli/commands/**',
  'src/tools/cli/import/**',
  'src/tools/cli/playground/**',
  'src/server/run_server.ts',
  'src/tools/dashboard/**',
  'src/storage/rocksdb/**',
  'src/net/transport/port/grpc_server.ts',
  'store/store_server.ts',
  'store/supervisor/**',
  'placement/placement_server.ts',
];

const native = ['^@nxtedition/rocksdb', '^rocksdb$'];
const io = ['^node:', '^@grpc/', '^pino', '^@prometheus-io/', ...native];
const grpc = ['^@grpc/'];
/**
 * The packages that each directory must not import. ESLint applies only the last entry that matches a file,
 * so a nested directory follows its parent and repeats its restrictions.
 */
const forbiddenPackages = [
  [['src', 'store', 'placement'], native],
  [['src/storage'], grpc],
  [
    ['src/access', 'src/net/rpc', 'src/consensus', 'src/client', 'src/frontends'],
    [...grpc, ...native],
  ],
  // The gateway is a gRPC service.
  [['src/frontends/gateway'], native],
  [[...pureFolders, 'src/client/adapters'], io],
  [['src/tools/dashboard', 'src/model/text_form'], ['^[^.]']],
].map(([folders, names]) => ({
  files: folders.map((folder) => `${folder}/**/*.{ts,tsx}`),
  ignores: [...boundaryFiles, 'src/client/adapters/opentelemetry.ts'],
  rules: {
    'no-restricted-imports': [
      'error',
      { patterns: names.map((regex) => ({ regex, message: 'This layer must not depend on the package.' })) },
    ],
  },
}));

const plainTestdir = {
  selector: 'CallExpression[callee.property.name="testdir"]',
  message: 'Use testDirectory(), which removes the directory only after the teardown functions.',
};

const unseeded = {
  selector: "MemberExpression[object.name='Math'][property.name='random'], ImportSpecifier[imported.name='randomInt']",
  message: 'Use createRandom() from test/support/random.ts, so that a failure can be repeated.',
};

const unawaitedProperty = {
  selector: "ExpressionStatement > CallExpression[callee.object.name='fc'][callee.property.name='assert']",
  message: 'Await fc.assert(), or the test ends before its property has run.',
};

const javaScript = '**/*.{js,mjs,cjs}';
const javaScriptRules = [
  'eqeqeq',
  'no-const-assign',
  'no-dupe-keys',
  'no-empty',
  'no-fallthrough',
  'no-import-assign',
  'no-undef',
  'no-unreachable',
  'no-unsafe-finally',
  'no-var',
  'prefer-const',
  'valid-typeof',
];

/** Requires `#private` members. A constructor can be private only with the modifier. */
const hashPrivate = {
  create: (context) => ({
    '[accessibility="private"][kind!="constructor"]': (node) =>
      context.report({ node, message: 'Use a #private member instead of the private modifier.' }),
  }),
};

/** Forbids the assertions of tap that accept a wrong value: another type, a longer string or a longer array. */
const tapCall = (names) => `CallExpression[callee.object.name=/^(t|test)$/][callee.property.name=/^(${names})$/]`;
const looseAssertions = [
  { selector: tapCall('same|notSame'), message: 'Use t.strictSame() or t.strictNotSame().' },
  {
    selector: tapCall('(has|notHas)(Strict)?|(match|notMatch)(Only|Strict|OnlyStrict)|resolveMatch'),
    message: 'Use assertMatch() from test/support/assertions.ts.',
  },
  {
    selector: `${tapCall('match|notMatch|rejects|throws')}:not([arguments.1.regex], [arguments.1.callee.name='RegExp'])`,
    message: 'Pass a RegExp, or use assertMatch(), assertRejects() or assertThrows() from test/support/assertions.ts.',
  },
];

export default tseslint.config(
  {
    files: ['**/*.{ts,tsx}'],
    plugins: { skerry: { rules: { 'hash-private': hashPrivate, 'exact-powers': exactPowers, layers } } },
    rules: { 'skerry/hash-private': 'error' },
  },
  { ignores: ['dist/**', '.build/**', '.tap/**', 'node_modules/**', 'src/gen/**', 'bench-results/**'] },
  ...tseslint.configs.recommended.map((config) => ({ ...config, files: [javaScript] })),
  {
    // No compiler checks these files, so lint also looks for the mistakes that a compiler would find.
    files: [javaScript],
    languageOptions: {
      globals: Object.fromEntries(
        [...Object.getOwnPropertyNames(globalThis), 'Deno'].map((name) => [name, 'readonly']),
      ),
    },
    rules: Object.fromEntries(javaScriptRules.map((name) => [name, 'error'])),
  },
  {
    files: ['**/*.cjs'],
    languageOptions: { sourceType: 'commonjs', globals: { require: 'readonly' } },
    rules: { '@typescript-eslint/no-require-imports': 'off' },
  },
  ...tseslint.configs.strictTypeChecked.map((config) => ({ ...config, files: ['**/*.{ts,tsx}'] })),
  {
    files: ['**/*.{ts,tsx}'],
    languageOptions: {
      parserOptions: {
        project: ['./tsconfig.json', './src/tools/dashboard/tsconfig.json'],
        tsconfigRootDir: import.meta.dirname,
      },
    },
    rules: {
      'no-restricted-globals': ['error', ...noGlobals.filter((g) => g.name === 'console')],
      '@typescript-eslint/no-confusing-void-expression': [
        'error',
        { ignoreArrowShorthand: true, ignoreVoidOperator: true },
      ],
      '@typescript-eslint/restrict-template-expressions': ['error', { allowNumber: true, allowBoolean: true }],
      '@typescript-eslint/no-unnecessary-condition': ['error', { allowConstantLoopConditions: true }],
      '@typescript-eslint/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
      '@typescript-eslint/consistent-type-imports': 'error',
      '@typescript-eslint/no-invalid-void-type': 'off',
      '@typescript-eslint/unified-signatures': 'off',
      // Exported constants and parameters state their types, even if the compiler could infer them.
      '@typescript-eslint/no-unnecessary-type-annotations': 'off',
      'max-lines': ['error', { max: 600, skipBlankLines: true, skipComments: true }],
      'max-lines-per-function': ['error', { max: 90, skipBlankLines: true, skipComments: true }],
      eqeqeq: 'error',
    },
  },
  {
    files: pureFolders.map((folder) => `${folder}/**/*.ts`),
    ignores: boundaryFiles,
    rules: { 'no-restricted-syntax': ['error', ...noIo], 'no-restricted-globals': ['error', ...noGlobals] },
  },
  { files: ['{src,store,placement}/**/*.{ts,tsx}'], rules: { 'skerry/layers': 'error' } },
  { files: ['{src,store,placement,test/sim}/**/*.ts'], rules: { 'skerry/exact-powers': 'error' } },
  {
    files: ['src/frontends/**/*.ts'],
    rules: {
      'no-restricted-properties': [
        'error',
        { object: 'client', property: 'write', message: 'Use writeForFrontend(), which names the caller.' },
      ],
    },
  },
  ...forbiddenPackages,
  {
    files: ['src/tools/dashboard/**/*.{ts,tsx}'],
    rules: {
      'no-restricted-syntax': [
        'error',
        {
          selector:
            ':matches(Identifier, JSXIdentifier)[name=/^(dangerouslySetInnerHTML|innerHTML|outerHTML|insertAdjacentHTML)$/]',
          message: 'What comes from the cluster is text, never markup.',
        },
      ],
    },
  },
  {
    files: ['test/**/*.ts', 'bench/**/*.ts', 'src/tools/cli/**/*.ts'],
    rules: {
      // A tap test is async so that it ends with its promise, even if it awaits nothing. Tap itself awaits
      // the result of t.test, which the types do not express.
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/no-floating-promises': 'off',
      'no-restricted-globals': 'off',
      'max-lines-per-function': ['error', { max: 250, skipBlankLines: true, skipComments: true }],
    },
  },
  {
    files: ['test/**/*.ts'],
    rules: {
      'no-restricted-syntax': ['error', ...looseAssertions, plainTestdir, unseeded, unawaitedProperty],
      // The types of Node.js declare `process` as an interface, although it is an EventEmitter.
      '@typescript-eslint/no-unsafe-class-instance-assignment': 'off',
    },
  },
  {
    files: ['src/**/*.ts', 'store/**/*.ts', 'placement/**/*.ts'],
    // Pure folders have stricter rules.
    ignores: [...ownProcessFiles, ...pureFolders.map((folder) => `${folder}/**`)],
    rules: {
      'no-restricted-syntax': ['error', ...fakedSyntax],
      'no-restricted-globals': [
        'error',
        ...noGlobals.filter((g) => g.name === 'console'),
        ...fakedNames.map((name) => ({ name, message })),
      ],
    },
  },
  {
    files: ['src/storage/rocksdb/**/*.ts'],
    ignores: ['src/storage/rocksdb/storage_clock.ts'],
    rules: {
      'no-restricted-syntax': ['error', ...storageClockSyntax],
      'no-restricted-globals': [
        'error',
        ...noGlobals.filter((g) => g.name === 'console'),
        { name: 'performance', message: storageClockMessage },
      ],
    },
  },
);
