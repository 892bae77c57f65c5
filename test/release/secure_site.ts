import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { z } from 'zod';
import { scrape } from '../../bench/support/prometheus_text.js';
import { packageRoot } from '../../src/base/package_root.js';
import { connect, type ConnectOptions, type Kv } from '../../src/client/index.js';
import { certificatePaths } from '../../src/tools/certificates/certificates.js';
import type { LocalCluster, LocalClusterOptions } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { clusterFor } from '../cluster/support.js';
import { SkerryCommand } from '../compat/support/command.js';

/** A cluster with its own CA. Its administrator has a certificate, and all other users have only tokens. */
export class SecureSite {
  readonly cluster: LocalCluster;
  /** Runs as the administrator. */
  readonly command: SkerryCommand;
  readonly ca: string;
  readonly #t: Test;

  private constructor(t: Test, cluster: LocalCluster) {
    this.#t = t;
    this.cluster = cluster;
    this.command = new SkerryCommand(packageRoot, cluster.environment);
    this.ca = certificatePaths(cluster.certificates, 'ca').cert;
  }

  /** Starts the cluster with the keyspace `default`, in which keys that begin with a and z are apart. */
  static async start(t: Test, options: LocalClusterOptions, storeFlags: readonly string[] = []): Promise<SecureSite> {
    const allowTokens = ['--tls-require-certificate', 'false'];
    const flags = { placementFlags: allowTokens, storeFlags: [...allowTokens, ...storeFlags] };
    const site = new SecureSite(t, await clusterFor(t, { ...options, ...flags, tls: true }));
    await site.cluster.createKeyspace('default', { splitKeys: ['h', 'p'] });
    return site;
  }

  /** Returns the token of a new user. */
  async addUser(name: string, grants: string): Promise<string> {
    await this.command.text(`role set ${name} ${grants}`);
    await this.command.text(`user set ${name} ${name}`);
    return (await this.cluster.withAdmin((admin) => admin.createToken(name))).token;
  }

  /** `open` is the connect() of this release or of an earlier one. */
  async connect(options: Pick<ConnectOptions, 'token' | 'locality'>, open = connect): Promise<Kv> {
    const placement = this.cluster.placementAddresses;
    const kv = await open({ placement, tls: { ca: this.ca }, timeoutMs: 60_000, ...options });
    this.#t.teardown(() => kv.close());
    return kv;
  }

  environment(token: string): Record<string, string> {
    return { SKERRY_PLACEMENT: this.cluster.placement, SKERRY_TLS_CA: this.ca, SKERRY_TOKEN: token };
  }

  async readMetric({ ready }: ServerProcess, name: string): Promise<number> {
    const { cert, key } = certificatePaths(this.cluster.certificates, 'user-admin');
    const tls = { ca: readFileSync(this.ca), cert: readFileSync(cert), key: readFileSync(key) };
    return (await scrape(ready.metrics ?? '', tls)).get(name) ?? 0;
  }

  /** Returns the RocksDB binding of each store. */
  readBindings(): string[] {
    const identity = z.object({ engineBinding: z.string() });
    return this.cluster.stores
      .map(({ name }) => readFileSync(join(this.cluster.dataDir, name, 'identity'), 'utf8'))
      .map((text) => identity.parse(JSON.parse(text)).engineBinding);
  }
}
