/** Limits of backups and restores. */

/** The attempts of one S3 request, unless AWS_MAX_ATTEMPTS or the profile sets another number. */
export const s3AttemptsDefault = 8;
/** How long a connection to S3 may take to open, in milliseconds. */
export const s3ConnectTimeoutMs = 10_000;
/** How long an S3 request may transfer nothing before it is retried, in milliseconds. */
export const s3IdleTimeoutMs = 60_000;
