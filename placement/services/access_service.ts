import { AccessService, type AccessServer } from '../../src/gen/skerry/v1/access.js';
import type { PlacementMember } from '../group/placement_member.js';
import { accessWaitMs } from '../limits.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';
import { atLeader, type LeaderContext } from '../calls/unary.js';

/** Manages users, roles and tokens. The state rejects changes that would cause a lockout (INV-56). */
export function accessService(member: PlacementMember): AccessServer {
  const methods = AccessService;
  return {
    get: atLeader(member, methods.get, ({ tokenHashes }) => {
      const rules = { ...member.access.rules, required: member.access.isEnforced };
      if (tokenHashes) return { rules };
      return { rules: { ...rules, tokens: rules.tokens.map((token) => ({ ...token, hash: Buffer.alloc(0) })) } };
    }),
    // Changes are safe to retry, because a retry finds the result of the first attempt.
    change: atLeader(member, methods.change, async ({ change }, ctx) => {
      if (change === undefined)
        return rejectArgument('change', 'MISSING', 'a change is required, such as put_user or put_role');
      const { hasTls } = member.access;
      if (hasTls && change.change?.$case === 'require' && !change.change.value) checkOpening(member);
      const author = { ...ctx.caller.author, hasTls };
      const wallMs = member.options.runtime.wallMs();
      const tokenId = await member.proposer.propose({ kind: 'changeAccess', change, author, wallMs });
      const { version } = member.state.access.rules;
      const storesBehind = await waitForStores(ctx, version);
      return { version, tokenId, storesBehind };
    }),
  };
}

/** Until the cluster version rises, an administrator can still return to the behavior of the last release. */
function checkOpening({ state }: PlacementMember): void {
  if (state.access.rules.isRequiredWithTls !== true) return;
  rejectPrecondition('ACCESS_REQUIRED', 'TLS implies access control: give the caller a role with skerry user set');
}

/** Waits for the connected stores to apply this version of the rules. Returns the stores that have not. */
async function waitForStores({ member, work, until }: LeaderContext, version: number): Promise<number[]> {
  const laggingStores = (): number[] =>
    [...member.state.stores.all()]
      .filter(
        ({ storeId, state }) => state !== 'tombstone' && (work.view.report(storeId)?.accessVersion ?? 0) < version,
      )
      .map(({ storeId }) => storeId);
  await until(() => laggingStores().every((storeId) => !work.sessions.has(storeId)), accessWaitMs);
  return laggingStores();
}
