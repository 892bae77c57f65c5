import type { CertificateReport } from '../gen/skerry/v1/placement.js';
import type { Identity } from '../model/identity.js';
import type { Authenticator } from './authenticator.js';

/** Bounds the memory. It is far above the number of names that an administrator can give users one by one. */
const seenNamesMax = 16_384;
/** Bounds a report. The next names follow when these have users. */
const reportedNamesMax = 128;

/**
 * The client certificates that have connected to a server while TLS did not imply access control yet. The upgrade
 * waits until they have users (src/migration/placement/open_certificates.ts).
 */
export class SeenCertificates {
  readonly #names = new Set<string>();
  #isNeeded = true;

  note(identity: Identity): void {
    if (!this.#isNeeded || this.#names.size >= seenNamesMax) return;
    if (identity.kind === 'user') this.#names.add(identity.name);
    // The quotes tell a subject from a user name.
    else if (identity.kind === 'anonymous' && identity.subject !== undefined) this.#names.add(`"${identity.subject}"`);
  }

  /** Returns the names that are not users, or undefined once the rules are enforced. */
  report({ isEnforced, rules }: Pick<Authenticator, 'isEnforced' | 'rules'>): CertificateReport | undefined {
    if (rules.isRequiredWithTls === true) {
      this.#isNeeded = false;
      this.#names.clear();
    }
    if (isEnforced) return undefined;
    const unknown = this.#names.difference(new Set(rules.users.map(({ name }) => name)));
    return { names: unknown.values().take(reportedNamesMax).toArray() };
  }
}
