/** A value for NODE_OPTIONS under which import() and require() treat these packages as not installed. */
export function hidingPackages(...names: string[]): string {
  const check = `if (${JSON.stringify(names)}.some((hidden) => name.startsWith(hidden)))
    throw Object.assign(new Error('hidden by a test'), { code: 'MODULE_NOT_FOUND' });`;
  const hooks = `export function resolve(name, context, next) { ${check} return next(name, context); }`;
  const preload = `import Module from 'node:module';
    Module.register(${JSON.stringify(moduleUrl(hooks))});
    const { require } = Module.prototype;
    Module.prototype.require = function (name) { ${check} return require.call(this, name); };`;
  // Node.js 26 deprecates Module.register(), but Node.js 20 lacks its successor.
  return `--disable-warning=DEP0205 --import=${moduleUrl(preload)}`;
}

function moduleUrl(source: string): string {
  return `data:text/javascript,${encodeURIComponent(source)}`;
}
