import { get } from 'node:http';
import { get as getSecurely } from 'node:https';
import { text } from 'node:stream/consumers';
import type { SecureContextOptions } from 'node:tls';

/** Reads a /metrics page and sums each metric over its labels. `tls` holds the certificate and the CAs. */
export async function scrape(address: string, tls: SecureContextOptions | null = null): Promise<Map<string, number>> {
  return parse(await readMetricsPage(address, tls));
}

export function readMetricsPage(address: string, tls: SecureContextOptions | null = null): Promise<string> {
  return new Promise((resolve, reject) => {
    // Use a new connection, because a store that was paused may have closed the previous one.
    const options = { ...tls, agent: false };
    const page = `${address}/metrics`;
    const request = tls === null ? get(`http://${page}`, options) : getSecurely(`https://${page}`, options);
    request.on('error', reject).on('response', (response) => {
      text(response).then(resolve, reject);
    });
  });
}

function parse(page: string): Map<string, number> {
  const sums = new Map<string, number>();
  for (const line of page.split('\n')) {
    if (line === '' || line.startsWith('#')) continue;
    const name = /^[a-zA-Z_:][a-zA-Z0-9_:]*/.exec(line)?.[0];
    const value = Number(line.slice(line.lastIndexOf(' ') + 1));
    if (name !== undefined && Number.isFinite(value)) sums.set(name, (sums.get(name) ?? 0) + value);
  }
  return sums;
}
