import t from 'tap';
import { BoundedMap } from '../../src/base/bounded_map.js';

t.test('evicts the entry that was set longest ago, and only above its size', async (t) => {
  const map = new BoundedMap<string, number>(2).set('a', 1).set('b', 2).set('a', 3);
  t.equal(map.get('b'), 2, 'replacing a value evicts nothing');
  t.equal([...map.set('c', 4)].join(' '), 'a,3 c,4');
  map.delete('c');
  t.equal([...map.set('d', 5)].join(' '), 'a,3 d,5');
});
