// A plain Deno program with no Skerry-specific code. The environment provides the URL of its database.
const kv = await Deno.openKv();
const names = ['ada', 'bob', 'cyd'];
await Promise.all(names.map((name) => kv.set(['account', name], 100)));

/** Transfers money if both accounts are unchanged since they were read, and retries otherwise. */
async function transfer(from, to, amount) {
  for (;;) {
    const [payer, payee] = await kv.getMany([
      ['account', from],
      ['account', to],
    ]);
    const { ok } = await kv
      .atomic()
      .check(payer, payee)
      .set(payer.key, payer.value - amount)
      .set(payee.key, payee.value + amount)
      .sum(['transfers'], 1n)
      .commit();
    if (ok) return;
  }
}

const total = (entries) => entries.reduce((sum, { value }) => sum + value, 0);
const totals = new Set();
const watching = (async () => {
  for await (const entries of kv.watch([['over'], ...names.map((name) => ['account', name])])) {
    const [over, ...accounts] = entries;
    totals.add(total(accounts));
    if (over.value) return;
  }
})();
const transfers = Array.from({ length: 30 }, (_, at) => transfer(names[at % 3], names[(at + 1 + (at % 2)) % 3], at));
await Promise.all(transfers);
await kv.set(['over'], true);
await watching;

const accounts = await Array.fromAsync(kv.list({ prefix: ['account'] }));
console.log(`totals ${[...totals]}, now ${total(accounts)}, ${(await kv.get(['transfers'])).value.value} transfers`);
kv.close();
