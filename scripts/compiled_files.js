// Helpers for the files in dist/, shared by the build and packaging scripts.
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

export const productFolders = ['src', 'store', 'placement'];
/** The bundles: the servers and the command, which bin/ runs, and the exports of the package. */
export const programsFolder = 'dist/programs';

/** Returns the module from which an export of package.json is bundled. */
export const unbundledEntryOf = ({ types }) => types.slice('./'.length).replace(/\.d\.ts$/, '.js');

/** Returns the files under these directories, in a stable order. */
export function filesIn(folders) {
  return folders
    .filter((folder) => existsSync(folder))
    .flatMap((folder) => readdirSync(folder, { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();
}

export const compiledProductFiles = () => filesIn(productFolders.map((folder) => join('dist', folder)));

/** Detects stale output, because the compiler does not remove the output of a deleted source file. */
export const hasSource = (file) =>
  ['.ts', '.tsx'].some((end) => existsSync(file.slice('dist/'.length).replace(/(\.d\.ts|\.js|\.js\.map)$/, end)));

/** No package has the source maps, and tools warn about a reference to a missing one. */
export const withoutSourceMap = (code) => code.replace(/^\/\/# sourceMappingURL=.*\n?/m, '');

/**
 * Removes the private members from a declaration file. TypeScript compares classes with private members
 * nominally, so it would reject a Kv from skerry where a Kv from skerry-client is expected.
 * Protected members have the same effect, so those of the client's internal classes are removed too.
 */
export const withoutPrivateMembers = (file, declarations) =>
  declarations.replace(privateMember, (member, access, name) => {
    if (access === 'protected' && !/src[\\/]client[\\/]/.test(file)) return member;
    // A type such as Class['name'] needs the member.
    return new RegExp(`\\[['"]${name}['"]\\]`).test(declarations) ? member : '';
  });

/** Matches a private or protected member other than a constructor, with its doc comment. */
const privateMember =
  /^(?: +\/\*\*(?:(?!\*\/)[^])*\*\/\r?\n)? +(?:#private|(private|protected) (?:static |readonly |get |set )*(?!constructor\b)(\w+).*);\r?\n/gm;
