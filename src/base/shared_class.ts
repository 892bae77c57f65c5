/**
 * Returns the first class that was registered under `name` in this process.
 *
 * The packages skerry and skerry-client each contain the client, and a program may load both. Classes that
 * are compared with `instanceof` must then exist only once. Different releases share them too, so `name`
 * needs a new suffix if the constructor or the members of its class change.
 */
export function sharedClass<Class>(name: string, own: Class): Class {
  const key = Symbol.for(`skerry.class.${name}`);
  // This does nothing if the key is defined already, or if the global object is frozen.
  Reflect.defineProperty(globalThis, key, { value: own });
  return (Reflect.get(globalThis, key) as Class | undefined) ?? own;
}
