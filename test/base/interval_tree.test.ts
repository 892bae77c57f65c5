import * as fc from 'fast-check';
import t from 'tap';
import { type IntervalNode, IntervalTree } from '../../src/base/interval_tree.js';

t.test('it finds the same intervals as a search of all', async (t) => {
  const text = fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '\xff'), maxLength: 3 });
  const span = fc.tuple(text, text).filter(([start, end]) => end === '' || start < end);
  const step = fc.record({ added: span, deleted: fc.nat(60), searched: span, point: text });
  const property = fc.property(fc.array(step, { maxLength: 100, size: 'max' }), (steps) => {
    const tree = new IntervalTree<number>();
    const model: { readonly node: IntervalNode<number>; readonly span: [string, string] }[] = [];
    const matches = (found: number[], test: (span: [string, string]) => boolean): boolean =>
      found.toSorted((a, b) => a - b).join() ===
      model.flatMap((one) => (test(one.span) ? [one.node.value] : [])).join();
    const isBelow = (key: string, end: string): boolean => end === '' || key < end;
    return steps.every(({ added, deleted, searched: [from, to], point }, at) => {
      model.push({ node: tree.add(...added, at), span: added });
      for (const { node } of model.splice(deleted, 1)) tree.delete(node);
      return (
        tree.isEmpty === (model.length === 0) &&
        matches(tree.findOverlapping(from, to), ([start, end]) => isBelow(start, to) && isBelow(from, end)) &&
        matches(tree.findContaining(point), ([start, end]) => start <= point && isBelow(point, end))
      );
    });
  });
  await t.resolves(fc.assert(property, { seed: 1 }));
});

t.test('it stays shallow if the intervals are added in order', (t) => {
  const tree = new IntervalTree<number>();
  for (let at = 0; at < 30_000; at++) tree.addPoint(String(at).padStart(5, '0'), at);
  t.strictSame(tree.findOverlapping('29998', ''), [29_998, 29_999]);
  t.end();
});
