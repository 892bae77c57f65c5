import { readFileSync } from 'node:fs';

/** Says where and as whom a driver connects. */
export interface DriverTarget {
  /** The address of one port of one store, or for a routing client the addresses of placement. */
  readonly address: string;
  readonly keyspace: string;
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string } | undefined;
  readonly token: string | undefined;
}

/** The options of a TLS socket, or undefined without TLS. */
export function readTls({
  tls,
}: DriverTarget): { ca: Buffer; cert: Buffer; key: Buffer; servername: string } | undefined {
  return (
    tls && {
      ca: readFileSync(tls.ca),
      cert: readFileSync(tls.cert),
      key: readFileSync(tls.key),
      servername: 'localhost',
    }
  );
}
