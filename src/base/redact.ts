/**
 * Secrets that can be recognized by their form. Messages quote invalid input, and a secret that was passed in
 * the wrong place is invalid input, so messages are filtered before they can reach a log.
 */
const secretForms = new RegExp(
  [
    // A token. Unlike a metric name of the same length, it contains a capital letter.
    /skerry_(?=[\w-]{0,42}[A-Z])[\w-]{43,}/,
    // A private key in PEM format, also a truncated one.
    /-----BEGIN [A-Z ]*PRIVATE KEY-----[^]*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)/,
    // PEM text encoded as base64, as in a Kubernetes secret.
    /LS0tLS1CRUdJTi[\w+/=\r\n-]+/,
    // The user name and password of a URL.
    /(?<=:\/\/)[^\s/@]+(?=@)/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'g',
);

const placeholder = '[redacted]';

/** Replaces tokens, private keys, credentials in URLs and each of the `known` secrets with a placeholder. */
export function redactSecrets(text: string, known: readonly string[] = []): string {
  const withoutKnown = known.reduce((rest, one) => (one === '' ? rest : rest.replaceAll(one, placeholder)), text);
  return withoutKnown.replace(secretForms, placeholder);
}
