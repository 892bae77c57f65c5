// Builds the server package from the output of pack.js, in .build/packages or in the directory given as an argument.
// It adds the dependencies of package-lock.json and the compiled accelerator, so that a machine only unpacks it.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { join, relative, sep } from 'node:path';

const out = process.argv[2] ?? '.build/packages';
const staging = join(out, 'server');
const directory = join(staging, 'skerry');
const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));

function copyDependencies() {
  for (const [path, { version, dev, optional, devOptional }] of Object.entries(
    readJson('package-lock.json').packages,
  )) {
    // npm omits the optional packages of other platforms.
    if (path === '' || dev || ((optional || devOptional) && !existsSync(path))) continue;
    if (!existsSync(path) || readJson(join(path, 'package.json')).version !== version) {
      throw new Error(`${path} is not version ${version}, which package-lock.json names: run npm ci`);
    }
    // Nested packages have entries of their own.
    const filter = (source) => relative(path, source).split(sep)[0] !== 'node_modules';
    cpSync(path, join(directory, path), { recursive: true, filter });
  }
}

function buildAccelerator() {
  const native = join(directory, 'dist/native');
  // The servers may have an older libstdc++ than this compiler.
  const CXX = `${process.env.CXX?.trim() || 'c++'} -static-libstdc++ -Wl,--exclude-libs,ALL`;
  const options = { env: { ...process.env, CXX }, stdio: 'inherit' };
  execFileSync(process.execPath, ['scripts/build_accelerator.js', native], options);
  if (!existsSync(join(native, 'accelerator.json'))) throw new Error('the server package needs the accelerator');
}

if (process.platform !== 'linux')
  throw new Error('build the server package on Linux, with the CPU type of the servers');
rmSync(staging, { recursive: true, force: true });
cpSync(join(out, 'skerry'), directory, { recursive: true });
symlinkSync('skerry.js', join(directory, 'bin/skerry'));
copyDependencies();
if (process.arch === 'x64') buildAccelerator();
// The bindings are optional dependencies, so npm may have omitted them.
const loader = "await (await import('./dist/src/storage/rocksdb/load_binding.js')).loadBinding()";
execFileSync(process.execPath, ['--input-type=module', '--eval', loader], { cwd: directory, stdio: 'inherit' });
const tarball = join(out, `skerry-server-${readJson('package.json').version}-linux-${process.arch}.tar.gz`);
const ownership = ['--owner=root:0', '--group=root:0', '--mode=u+rwX,go=rX'];
execFileSync('tar', ['-C', staging, ...ownership, '-czf', tarball, 'skerry'], { stdio: 'inherit' });
rmSync(staging, { recursive: true });
console.log(tarball);
