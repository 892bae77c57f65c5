// Places an order for each customer on the command line. See README.md.
import { randomUUID } from 'node:crypto';
import { connect } from 'skerry';

const kv = await connect({ placement: process.env['SKERRY_PLACEMENT'] ?? '127.0.0.1:4000' });

async function placeOrder(customer: string): Promise<void> {
  const id = randomUUID();
  // The stock, the order and the message are committed together, so no accepted order is left unshipped.
  const isAccepted = await kv.transaction(async (tx) => {
    const stock = await tx.get<number>(['stock', 'kettle']);
    if (stock.value === null || stock.value === 0) return false;
    tx.set(stock.key, stock.value - 1);
    tx.set(['order', id], { customer, status: 'accepted' });
    tx.enqueue('shipments', id);
    return true;
  });
  process.stdout.write(`${customer}: ${isAccepted ? 'accepted' : 'sold out'}\n`);
}

await Promise.all(process.argv.slice(2).map(placeOrder));
await kv.close();
