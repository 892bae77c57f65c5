/** Valid host and user names that need care in a certificate. */

export const longName = Array.from({ length: 3 }, () => 'a'.repeat(63)).join('.');
/** What is passed to --hosts, and a host that a client then connects to. */
export const hosts = new Map([
  ['Store-1.Example.', 'store-1.example'],
  ['bücher.example', 'xn--bcher-kva.example'],
  ['*.db.example', 'one.db.example'],
  ['project_store_1', 'project_store_1'],
  [longName, longName],
  ['10.0.0.1', '10.0.0.1'],
  ['[2001:db8::1]', '2001:db8::1'],
  ['fe80::1%eth0', 'fe80::1'],
  ['64:ff9b::10.0.0.2', '64:ff9b::a00:2'],
]);
export const users = ['ada_l@example.com', 'u'.repeat(128)];
