/**
 * Yields the items of all pages. An async generator creates several promises per item, so the result's next()
 * bypasses it while the current page has items and no earlier call is pending. Everything else, such as the
 * order of concurrent calls and the cleanup after an error, is left to the generator.
 */
export function flattenPages<Item>(
  pages: AsyncIterable<Generator<Item, void, undefined>>,
): AsyncGenerator<Item, void, undefined> {
  let current: Generator<Item, void, undefined> | null = null;
  let pendingCalls = 0;
  async function* flatten(): AsyncGenerator<Item, void, undefined> {
    try {
      for await (current of pages) for (const item of current) yield item;
    } finally {
      current = null;
    }
  }
  const items = flatten();
  const [next, finish, fail] = [items.next.bind(items), items.return.bind(items), items.throw.bind(items)];
  const track = (call: Promise<IteratorResult<Item, void>>): Promise<IteratorResult<Item, void>> => {
    pendingCalls++;
    return call.finally(() => pendingCalls--);
  };
  items.return = (value) => track(finish(value));
  items.throw = (error) => track(fail(error));
  items.next = () => {
    try {
      const result = pendingCalls === 0 ? current?.next() : undefined;
      return result?.done === false ? Promise.resolve(result) : track(next());
    } catch (error) {
      return items.throw(error);
    }
  };
  return items;
}
