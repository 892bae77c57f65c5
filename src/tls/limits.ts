/** Limits of TLS. */

/** Different warnings about TLS options that a process emits. They are remembered to avoid repetition. */
export const tlsWarningsMax = 64;
