/** A value for NODE_OPTIONS under which import() and require() treat these packages as not installed. */
export function hidingPackages(...names: string[]): string {
  const check = `if (${JSON.stringify(names)}.some((hidden) => name.startsWith(hidden)))
    throw Object.assign(new Error('hidden by a test'), { code: 'MODULE_NOT_FOUND' });`;
  const preload = `import { registerHooks } from 'node:module';
    registerHooks({ resolve(name, context, next) { ${check} return next(name, context); } });`;
  return `--import=${moduleUrl(preload)}`;
}

function moduleUrl(source: string): string {
  return `data:text/javascript,${encodeURIComponent(source)}`;
}
