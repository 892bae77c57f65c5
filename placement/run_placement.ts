import { exitCodes } from '../src/base/config/exit_codes.js';
import { runServer } from '../src/server/run_server.js';
import { tcpNetwork } from '../src/server/tcp_network.js';
import { MemberDirectoryError } from './group/member_directory.js';
import { placementConfigSchema } from './placement_config.js';
import { PlacementServer } from './placement_server.js';

/** The `skerry-placement` command. */
export function main(argv: readonly string[]): Promise<void> {
  return runServer(
    {
      name: 'skerry-placement',
      description: 'A member of the placement service of a Skerry cluster',
      schema: placementConfigSchema,
      create: ({ stop, ...options }) =>
        new PlacementServer({
          ...options,
          network: tcpNetwork,
          removed: () => stop('this member was removed from the placement group; its directory can be deleted'),
        }),
      ready: ({ memberId, address, metricsAddress: metrics, dashboardUrl: dashboard }) => ({
        ...{ memberId, address, metrics, dashboard },
      }),
      chooseExitCode: (error) => (error instanceof MemberDirectoryError ? exitCodes.usage : null),
    },
    argv,
  );
}
