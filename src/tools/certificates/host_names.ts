import { isIP } from 'node:net';
import { domainToASCII } from 'node:url';

/** The limits of a DNS name (RFC 1035 §2.3.4). */
const nameLengthMax = 253;
/** Underscores are not part of the preferred syntax, but container names have them and verifiers accept them. */
const labelPattern = /^(?!-)[a-z0-9_-]{1,63}(?<!-)$/;

/**
 * Returns a host name or IP address in the form that a certificate requires (RFC 5280 §4.2.1.6 and §7.2), or
 * null if the text is neither. Names become lowercase ASCII without a final dot, and may begin with `*.`.
 */
export function normalizeHost(text: string): string | null {
  if (isIP(text) === 4) return text;
  // A zone such as %eth0 is local to one machine and is not part of the address.
  const address = text.replace(/^\[(.*)\]$/, '$1').replace(/%.*/, '');
  // The URL parser also rewrites a trailing IPv4 address as hexadecimal groups.
  if (isIP(address) === 6) return new URL(`http://[${address}]`).hostname.slice(1, -1);
  const wildcard = text.startsWith('*.') ? '*.' : '';
  const provided = text.slice(wildcard.length);
  // domainToASCII() would ignore everything after these characters.
  if (/[/\\?#%\s]/.test(provided)) return null;
  const name = domainToASCII(provided).replace(/\.$/, '');
  const isValid = isIP(name) === 0 && name.split('.').every((label) => labelPattern.test(label));
  return isValid && wildcard.length + name.length <= nameLengthMax ? wildcard + name : null;
}
