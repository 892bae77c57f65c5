import { join } from 'node:path';
import ts from 'typescript';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { importEntry, readManifest } from './releases.js';

/** The surface of the library at `root`, as one line for each thing that a program can depend on. */

function listEntryPoints(root: string): { readonly entry: string; readonly typesFile: string }[] {
  return Object.entries(readManifest(root).exports).flatMap(([entry, target]) =>
    typeof target === 'string' ? [] : [{ entry, typesFile: join(root, target.types) }],
  );
}

/** What JavaScript sees: entry points, exported values, and their static and prototype members. */
export async function listExports(root: string): Promise<string[]> {
  const { bin, exports } = readManifest(root);
  const lines = [...Object.keys(bin).map((name) => `bin ${name}`), ...Object.keys(exports)];
  for (const { entry } of listEntryPoints(root)) {
    for (const [name, value] of Object.entries(await importEntry<Record<string, unknown>>(root, entry))) {
      const path = `${entry} ${name}`;
      lines.push(path, ...listMembers(value).map((member) => `${path}.${member}`));
      if (typeof value === 'function') lines.push(...listMembers(value.prototype).map((member) => `${path}#${member}`));
    }
  }
  return lines;
}

function listMembers(value: unknown): string[] {
  if (typeof value !== 'function' && (typeof value !== 'object' || value === null)) return [];
  const builtIn = ['length', 'name', 'prototype', 'constructor'];
  return Object.getOwnPropertyNames(value).filter((name) => !builtIn.includes(name));
}

const compilerOptions: ts.CompilerOptions = {
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ESNext,
  lib: ['lib.esnext.d.ts'],
  strict: true,
  types: ['node'],
  typeRoots: [join(packageRoot, 'node_modules/@types')],
};
const fileHost = ts.createCompilerHost(compilerOptions);
const parsedFiles = new Map<string, ts.SourceFile | undefined>();
/** All releases use the same declarations of JavaScript and of the dependencies, which are parsed only once. */
const compilerHost: ts.CompilerHost = {
  ...fileHost,
  jsDocParsingMode: ts.JSDocParsingMode.ParseNone,
  getSourceFile(name, ...rest) {
    if (!parsedFiles.has(name)) parsedFiles.set(name, fileHost.getSourceFile(name, ...rest));
    return parsedFiles.get(name);
  },
};

/** What TypeScript sees: names, members, options, result fields, primitive types and string literals. */
export function listTypes(root: string): string[] {
  const entries = listEntryPoints(root);
  const program = ts.createProgram(
    entries.map(({ typesFile }) => typesFile),
    compilerOptions,
    compilerHost,
  );
  const checker = program.getTypeChecker();
  const walker = new TypeWalker(checker);
  for (const { entry, typesFile } of entries) {
    const module = checker.getSymbolAtLocation(must(program.getSourceFile(typesFile), typesFile));
    for (const exported of checker.getExportsOfModule(must(module, `the module ${entry}`))) {
      walker.visitExport(exported, `${entry} ${exported.name}`);
    }
  }
  return walker.lines;
}

const primitives = ts.TypeFlags.String | ts.TypeFlags.Number | ts.TypeFlags.BigInt | ts.TypeFlags.BooleanLiteral;

/** Lists a type's members to a limited depth, because types may be recursive. */
class TypeWalker {
  readonly lines: string[] = [];
  readonly #checker: ts.TypeChecker;

  constructor(checker: ts.TypeChecker) {
    this.#checker = checker;
  }

  visitExport(exported: ts.Symbol, path: string): void {
    const checker = this.#checker;
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const isClass = (symbol.flags & ts.SymbolFlags.Class) !== 0;
    this.lines.push(path);
    if (symbol.flags & ts.SymbolFlags.Type) this.#visit(checker.getDeclaredTypeOfSymbol(symbol), path, 4, true);
    if (symbol.flags & ts.SymbolFlags.Value) this.#visit(checker.getTypeOfSymbol(symbol), path, isClass ? 3 : 2, true);
  }

  #visit(type: ts.Type, path: string, depth: number, isExported = false): void {
    if (type.isUnionOrIntersection()) for (const part of type.types) this.#visit(part, path, depth, isExported);
    else if (type.isStringLiteral()) this.lines.push(`${path} = '${type.value}'`);
    else if (type.flags & primitives) this.lines.push(`${path} = ${this.#checker.typeToString(type)}`);
    else if (depth > 0 && type.flags & ts.TypeFlags.Object) {
      this.#visitObject(type as ts.ObjectType, path, depth, isExported);
    }
  }

  #visitObject(type: ts.ObjectType, path: string, depth: number, isExported: boolean): void {
    const checker = this.#checker;
    const symbol = type.getSymbol();
    // Partial<T> and Record<K, V> are declared by TypeScript, but their members are Skerry's.
    const isMapped = (type.objectFlags & ts.ObjectFlags.Mapped) !== 0;
    if (symbol === undefined || !(isMapped || isDeclaredBySkerry(symbol))) {
      // Promise<T>, T[] and the like stand for T. They count a little, so that a recursive array type ends.
      const isGeneric = (type.objectFlags & ts.ObjectFlags.Reference) !== 0;
      const [inner] = isGeneric ? checker.getTypeArguments(type as ts.TypeReference) : [];
      if (inner !== undefined) this.#visit(inner, path, depth - 0.25);
      return;
    }
    // A class is listed once, under its exported name.
    if (!isExported && symbol.flags & ts.SymbolFlags.Class) return;
    const below = Math.ceil(depth) - 1;
    for (const signature of type.getCallSignatures()) {
      for (const [index, parameter] of signature.parameters.entries()) {
        this.lines.push(`${path}(${index + 1})`);
        this.#visit(checker.getTypeOfSymbol(parameter), `${path}(${index + 1})`, below);
      }
      this.#visit(signature.getReturnType(), `${path}()`, below);
    }
    const isOwn = (member: ts.Symbol): boolean =>
      (isMapped && !member.declarations?.length) || isDeclaredBySkerry(member);
    for (const member of type.getProperties().filter((one) => isOwn(one) && isPublic(one))) {
      this.lines.push(`${path}.${member.name}`);
      const declared = checker.getTypeOfSymbol(member);
      // A program that names no type argument sees the default.
      const seen = declared.flags & ts.TypeFlags.TypeParameter ? declared.getDefault() : undefined;
      this.#visit(seen ?? declared, `${path}.${member.name}`, below);
    }
  }
}

function isDeclaredBySkerry({ declarations = [] }: ts.Symbol): boolean {
  return declarations.some((node) => !node.getSourceFile().fileName.includes('/node_modules/'));
}

function isPublic({ name, valueDeclaration }: ts.Symbol): boolean {
  const modifiers = valueDeclaration === undefined ? 0 : ts.getCombinedModifierFlags(valueDeclaration);
  return !/^(#|__)/.test(name) && (modifiers & ts.ModifierFlags.Private) === 0;
}
