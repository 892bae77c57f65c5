/** The message of a server that was started on a data directory of cluster version 0. */
export function describeMigrationNeeded(directory: string): string {
  const remedy = 'stop all servers, run `skerry store salvage DIR... --to BACKUP` on their data directories';
  return (
    `data directory ${directory} was written by the release 45cd09f: ` +
    `${remedy}, and restore the backup into a new cluster (docs/upgrading.md)`
  );
}
