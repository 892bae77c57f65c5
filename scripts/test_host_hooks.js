// The module hook of test_host.js. It gives each test file its own instance of the module 'tap'.
export function resolve(specifier, context, nextResolve) {
  if (specifier !== 'tap' || !context.parentURL?.endsWith('.test.js')) return nextResolve(specifier, context);
  const source = `export default globalThis[Symbol.for('skerry.test')]; // ${context.parentURL}`;
  return { url: `data:text/javascript,${encodeURIComponent(source)}`, shortCircuit: true };
}
