// Builds the two published packages, as directories and tarballs in .build/packages or in the directory given
// as an argument:
//   skerry-client   the client and its adapters, without dependencies
//   skerry          the client, servers, command-line tool and test helpers
// Neither depends on the other. src/base/shared_class.ts lets a program use both. Plain `npm pack` also
// builds a complete skerry package, but that one has the declarations of most internal modules.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { transformSync } from 'esbuild';
import {
  compiledProductFiles,
  hasSource,
  programsFolder,
  unbundledEntryOf,
  withoutPrivateMembers,
  withoutSourceMap,
} from './compiled_files.js';

const out = process.argv[2] ?? '.build/packages';
const whole = JSON.parse(readFileSync('package.json', 'utf8'));
const wire = '@bufbuild/protobuf/wire';
/** The generated code uses only two classes, a sixtieth of this package, so the client includes a copy. */
const wireSource = 'node_modules/@bufbuild/protobuf/dist/esm';
const wireCopy = 'dist/protobuf';

const isOfClient = (name) => name === '.' || name.startsWith('./adapters/');
const exported = Object.entries(whole.exports).filter(([, target]) => typeof target === 'object');

const specifiers = /(\bfrom\s+|\bimport\s*\(?\s*)(['"])([^'"\n]+)\2/g;
const rewrite = (text, change) =>
  text.replace(specifiers, (match, before, quote, name) => `${before}${quote}${change(name) ?? name}${quote}`);
const typesOf = (path) => path.replace(/\.js$/, '.d.ts');

/** Returns the modules that the entry points import transitively, in the files that `filesOf` names for each. */
function closure(entries, filesOf) {
  const found = new Set();
  const visit = (path) => {
    if (found.has(path)) return;
    found.add(path);
    for (const file of filesOf(path)) {
      rewrite(readClean(file), (name) => void (name.startsWith('.') && visit(join(dirname(file), name))));
    }
  };
  entries.forEach(visit);
  return found;
}

function readCompiled(file) {
  const text = withoutSourceMap(readFileSync(file, 'utf8'));
  return file.endsWith('.d.ts') ? withoutPrivateMembers(file, text) : text;
}

/** Reads a compiled file for the client package, which has no dependencies. */
function readClean(file) {
  const text = readCompiled(file);
  if (!file.startsWith('dist/src/gen/') || file.endsWith('.js')) return text;
  // Remove the server-side declarations, which depend on the types of grpc-js.
  return text
    .replace(/^import [^;]*from '@grpc\/grpc-js';\n/m, '')
    .replace(/^import [^;]*from "@grpc\/grpc-js";\n/m, '')
    .replace(/^export interface \w+Server extends UntypedServiceImplementation \{[^]*?^\}\n/gm, '');
}

/**
 * Generated code would be half of the client, so it keeps only its names, and short lines, for stack traces.
 * All other files stay readable, and are indented with tabs instead of the compiler's four spaces.
 */
function compact(file, text) {
  const minify = (code) =>
    transformSync(code, { minifyWhitespace: true, minifySyntax: true, lineLimit: 120, target: 'node26' }).code;
  const tabbed = text.replace(/^(?: {4})+/gm, (indent) => '\t'.repeat(indent.length / 4));
  if (file.endsWith('.d.ts')) return tabbed;
  if (file.startsWith('dist/src/gen/')) return minify(text);
  // Spaces within a template literal are data.
  return minify(tabbed) === minify(text) ? tabbed : text;
}

function write(directory, path, text) {
  const target = join(directory, path);
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(target, text);
}

const toRelative = (from, to) => {
  const path = relative(dirname(from), to);
  return path.startsWith('.') ? path : `./${path}`;
};

const clientExports = exported.filter(([name]) => isOfClient(name));
const clientEntries = clientExports.map(([, target]) => unbundledEntryOf(target));
const publicDeclarations = new Set([...closure(clientEntries, (path) => [typesOf(path)])].map(typesOf));

/** Keeps one copy of each documentation comment: in a public declaration, where editors show it, or else in the code. */
function withoutRepeatedComments(file, text) {
  const comments = /^ *\/\*\*[^]*?\*\/\n/gm;
  if (file.endsWith('.d.ts') || !publicDeclarations.has(typesOf(file))) return text;
  const declared = new Set(readClean(typesOf(file)).match(comments));
  return text.replace(/^ *\/\*\*(?:(?!\*\/)[^])*\*\/\n/gm, (comment) => (declared.has(comment) ? '' : comment));
}

/** Returns the client's README. It reuses the main README's example and refers to skerry for the docs. */
function clientReadme(description) {
  const [example] = readFileSync('README.md', 'utf8').match(/^```ts\nimport \{ connect \}.*?^```\n/ms);
  return `# ${clientName}

${description}, with its adapters and nothing else.

${example.replace("'skerry'", `'${clientName}'`)}
The package \`skerry\` has all pages, the servers, and clusters for tests. Where it is installed,
\`npx --no -- skerry playground\` starts a cluster on this machine.

${whole.license}. \`${wireCopy}\` is a part of \`@bufbuild/protobuf\`: Apache-2.0 and BSD-3-Clause, as its files say.
`;
}

const withoutDevEngine = (peers) => Object.fromEntries(Object.entries(peers).filter(([name]) => name !== 'rocksdb'));

function makeClient(directory) {
  for (const file of [...closure(clientEntries, (path) => [path]), ...publicDeclarations]) {
    const own = toRelative(file, `${wireCopy}/wire/binary-encoding.js`);
    const text = rewrite(withoutRepeatedComments(file, readClean(file)), (name) => (name === wire ? own : undefined));
    write(directory, file, compact(file, text));
  }
  for (const name of ['wire/binary-encoding', 'wire/varint', 'wire/text-encoding', 'proto-int64']) {
    for (const end of ['.js', '.d.ts']) cpSync(`${wireSource}/${name}${end}`, `${directory}/${wireCopy}/${name}${end}`);
  }
  const description = 'The client of Skerry, a sharded key-value store for Node.js';
  write(directory, 'README.md', clientReadme(description));
  return {
    description,
    license: `${whole.license} AND BSD-3-Clause`,
    main: './dist/src/client/index.js',
    types: './dist/src/client/index.d.ts',
    sideEffects: false,
    exports: {
      ...Object.fromEntries(
        clientExports.map(([name, target]) => [name, { ...target, default: `./${unbundledEntryOf(target)}` }]),
      ),
      './package.json': './package.json',
    },
    peerDependencies: withoutDevEngine(whole.peerDependencies),
    peerDependenciesMeta: withoutDevEngine(whole.peerDependenciesMeta),
  };
}

function makeServers(directory) {
  // A program can import only the exports, so it needs only the declarations that those refer to.
  const typed = exported.map(([, target]) => unbundledEntryOf(target));
  const declarations = [...closure(typed, (path) => [typesOf(path)])].map(typesOf);
  const untypedFolders = whole.files.flatMap((pattern) => /^!(.+\/)\*\*\/\*\.d\.ts$/.exec(pattern)?.[1] ?? []);
  const missing = declarations.find((file) => untypedFolders.some((folder) => file.startsWith(folder)));
  if (missing !== undefined) throw new Error(`an export needs ${missing}, which "files" in package.json leaves out`);
  const code = compiledProductFiles().filter((file) => file.endsWith('.js') && hasSource(file));
  for (const file of [...code, ...declarations]) write(directory, file, readCompiled(file));
  for (const path of [programsFolder, ...whole.files.filter((path) => !/^!?dist\//.test(path))]) {
    cpSync(path, join(directory, path), { recursive: true });
  }
  const { description, main, types, exports, bin, dependencies } = whole;
  return {
    description,
    main,
    types,
    exports,
    bin,
    // The package has the source of the accelerator, and no binary. The script never fails.
    scripts: { postinstall: whole.scripts.postinstall },
    dependencies,
    // Each production binding installs only on some platforms and versions of Node.js.
    optionalDependencies: whole.optionalDependencies,
    peerDependencies: whole.peerDependencies,
    peerDependenciesMeta: whole.peerDependenciesMeta,
  };
}

const clientName = `${whole.name}-client`;
rmSync(out, { recursive: true, force: true });
for (const [name, make] of [
  [clientName, makeClient],
  [whole.name, makeServers],
]) {
  const directory = join(out, name);
  const { version, license, keywords, type, engines } = whole;
  const manifest = { name, version, license, keywords, type, engines, ...make(directory) };
  write(directory, 'package.json', `${JSON.stringify(manifest, null, 2)}\n`);
  cpSync('LICENSE', join(directory, 'LICENSE'));
  const packed = spawnSync('npm', ['pack', '--silent', '--pack-destination', out, resolve(directory)]);
  if (packed.status !== 0) throw new Error(packed.stderr.toString());
  const tarball = join(out, packed.stdout.toString().trim());
  const bytes = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath ?? entry.path, entry.name)).size, 0);
  console.log(`${tarball}  ${(bytes / 1e6).toFixed(1)} MB unpacked`);
}
