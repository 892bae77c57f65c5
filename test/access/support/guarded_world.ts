import { sessionIdFor } from '../../../src/access/session_owner.js';
import { must } from '../../../src/base/assert.js';
import type { AdminClient, CreateKeyspaceOptions } from '../../../src/client/index.js';
import { connect, type Kv, SkerryError } from '../../../src/client/index.js';
import { Permission, type Grant } from '../../../src/gen/skerry/v1/access.js';
import { SimWorld } from '../../client/support/sim_world.js';
import { keyspaceName } from '../../sim/workload.js';

/** A permission, a key prefix, and a keyspace if it differs from the one that the clients use. */
export type GrantSpec = readonly [permission: Grant['permission'], prefix?: string | Buffer, keyspace?: string];

/** A simulated cluster with authentication enabled, and its administrator. */
export class GuardedWorld {
  readonly world: SimWorld;
  readonly admin: AdminClient;
  readonly adminToken: string;

  static async start(keyspace: CreateKeyspaceOptions = { splitKeys: ['g', 'm', 't'] }): Promise<GuardedWorld> {
    const world = await SimWorld.start(keyspace);
    const open = await world.resolve(world.cluster.admin());
    await world.resolve(open.setUser('root', ['admin']));
    const { token } = await world.resolve(open.createToken('root'));
    open.close();
    const admin = await world.resolve(world.cluster.admin(token));
    await world.resolve(admin.changeAccess({ $case: 'require', value: true }));
    return new GuardedWorld(world, admin, token);
  }

  private constructor(world: SimWorld, admin: AdminClient, adminToken: string) {
    this.world = world;
    this.admin = admin;
    this.adminToken = adminToken;
  }

  /** Creates a user with its own role and a token. */
  async user(
    name: string,
    ...specs: readonly GrantSpec[]
  ): Promise<{ readonly tokenId: number; readonly token: string }> {
    const { admin, world } = this;
    const keyspaces = await world.resolve(admin.listKeyspaces());
    const idOf = (keyspace: string): number =>
      must(
        keyspaces.find((one) => one.name === keyspace),
        keyspace,
      ).keyspaceId;
    const grants = specs.map(([permission, prefix = '', keyspace = keyspaceName]) => ({
      permission,
      keyspaceId: permission <= Permission.ADMIN ? idOf(keyspace) : 0,
      prefix: Buffer.from(prefix),
    }));
    await world.resolve(admin.changeAccess({ $case: 'putRole', value: { name, grants } }));
    await world.resolve(admin.setUser(name, [name]));
    return world.resolve(admin.createToken(name));
  }

  /** Returns the id of a session that belongs to a user. */
  async sessionOf(name: string): Promise<number> {
    const { users } = await this.world.resolve(this.admin.accessRules());
    return sessionIdFor(
      1,
      must(
        users.find((user) => user.name === name),
        name,
      ).number,
    );
  }

  /** Connects a typed client. */
  connect(name: string, token: string): Promise<Kv> {
    const { world } = this;
    return world.resolve(connect({ ...world.options(world.newProcess(), name), token }));
  }

  /** Returns 'ok' or the error code. */
  async outcome(attempt: () => Promise<unknown>): Promise<string> {
    try {
      await this.world.resolve(attempt());
      return 'ok';
    } catch (error) {
      if (error instanceof SkerryError) return error.code;
      throw error;
    }
  }
}
