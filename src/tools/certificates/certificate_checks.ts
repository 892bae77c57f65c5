import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { realWallMs } from '../../base/real_time.js';
import { errorMessage } from '../../base/thrown.js';

/** A certificate and its private key, either as PEM or as paths. */
export interface Pair {
  readonly cert: string;
  readonly key: string;
}

/** Every check runs before the first file is written. */
export function rejectCertificates(problem: string, remedy: string): never {
  throw new Error(`${problem}, so no file was changed: ${remedy}`);
}

export function parseKey(text: string, path: string): KeyObject {
  try {
    return createPrivateKey(text);
  } catch (error) {
    rejectCertificates(`${path} is not an unencrypted private key (${errorMessage(error)})`, 'restore that file');
  }
}

function parseCertificates(text: string, path: string): X509Certificate[] {
  try {
    const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
    return blocks.map((block) => new X509Certificate(block));
  } catch (error) {
    rejectCertificates(`${path} contains an invalid certificate (${errorMessage(error)})`, 'restore that file');
  }
}

/** Returns the CA to which the key belongs. During a rotation, the file contains several certificates. */
export function findSigningCa({ cert, key }: Pair, paths: Pair): Pair {
  const privateKey = parseKey(key, paths.key);
  const matching = parseCertificates(cert, paths.cert).filter((one) => one.checkPrivateKey(privateKey));
  if (matching.length === 0)
    rejectCertificates(`${paths.key} is not the key of ${paths.cert}`, 'put back the right key');
  const usable = matching.find(({ ca, validTo }) => ca && Date.parse(validTo) > realWallMs());
  if (usable === undefined) {
    rejectCertificates(`${paths.cert} has expired or is not a CA`, 'use an empty directory for a new CA');
  }
  return { cert: usable.toString(), key };
}

/** Says why a peer that trusts the CA would reject the certificate (RFC 5280, 6.1.3), or returns null. */
export function findIssueProblem({ cert, key }: Pair, caCert: string): string | null {
  const certificate = new X509Certificate(cert);
  const ca = new X509Certificate(caCert);
  if (!certificate.checkIssued(ca)) return 'would not name the CA as its issuer';
  if (!certificate.verify(ca.publicKey)) return 'would not have a valid signature';
  return certificate.checkPrivateKey(createPrivateKey(key)) ? null : 'would not match its key';
}
