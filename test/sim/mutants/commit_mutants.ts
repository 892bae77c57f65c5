import type { SimMutant } from './mutant.js';

/** Faults in the revisions of group commits. */
export const commitMutants: readonly SimMutant[] = [
  {
    name: 'members-share-revision',
    area: 'transactions',
    file: 'src/net/wire/commit_members.js',
    find: 'revision: whole.revision - later',
    replace: 'revision: whole.revision',
    about: 'all writes of a group return one revision, with which a check misses the later additions',
    foundBy: { scenario: 'groupsKeepRevisions' },
  },
  {
    name: 'group-takes-effect-at-once',
    area: 'history',
    file: 'store/transactions/member_revisions.js',
    find: 'Math.max(commitRevision - later, floor)',
    replace: 'commitRevision',
    about: 'a restore at the revision that a member of a group returned lacks that write',
    foundBy: { scenario: 'groupsKeepRevisions' },
  },
  {
    name: 'counter-passes-its-writers',
    area: 'locks',
    file: 'store/transactions/member_revisions.js',
    find: "this.revision = must(revisions.pop(), 'a key has a writer');",
    replace: 'this.revision = revisions.pop() + Math.min(1, revisions.length);',
    about: 'a shared counter ends with a revision that no write returned, so its lease cannot renew it',
    foundBy: { scenario: 'groupKeepsLease' },
  },
];
