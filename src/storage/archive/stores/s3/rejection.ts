import { type ErrorCode, ProglogError } from "#base";

/** An error response from S3. Its strings are printable and have secrets redacted, so they are safe to log. */
export interface Rejection {
  readonly status: number;
  /** The S3 error code, such as `NoSuchKey`. Empty if the response is not an S3 error. */
  readonly code: string;
  readonly message: string;
}

const CHECK_KEYS =
  "Check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or the profile or role used by " +
  "--archive-credentials aws";
const RENEW_KEYS =
  "Renew the credentials. With --archive-credentials aws, a server rereads the credentials file; " +
  "changing environment variables requires a restart";
const CHECK_ENCRYPTION = "Check --archive-encryption and --archive-kms-key";
const CHECK_ADDRESS = "Check the endpoint and the region";
const FROZEN = "InvalidObjectState";

/** Advice for each S3 error code that indicates invalid credentials, as opposed to missing permissions. */
const KEY_ADVICE: Readonly<Record<string, string>> = {
  InvalidAccessKeyId: CHECK_KEYS,
  SignatureDoesNotMatch: CHECK_KEYS,
  InvalidToken: CHECK_KEYS,
  InvalidTokenId: CHECK_KEYS,
  Unauthorized: CHECK_KEYS,
  ExpiredToken: RENEW_KEYS,
  TokenRefreshRequired: RENEW_KEYS,
};

const ADVICE: Readonly<Record<string, string>> = {
  ...KEY_ADVICE,
  NoSuchBucket: "Create the bucket, or check its name and the endpoint",
  AccessDenied:
    "Check the credentials. They need s3:ListBucket and s3:GetObject for reading, plus " +
    "s3:PutObject and s3:DeleteObject for writing. If the bucket's policy requires encryption, set --archive-encryption",
  RequestTimeTooSkewed: "Correct this machine's clock",
  NotImplemented: "The store must support If-Match and If-None-Match on PUT",
  [FROZEN]:
    "The store has frozen this object in an offline storage class, but its content is not lost. Restore it in the " +
    "store, copy it to a class that can be read immediately, and change the lifecycle rule that moved it",
};

/**
 * The error codes that the AWS SDKs treat as throttling, regardless of the HTTP status (usually 400, in one case 403).
 * This is the list in the JavaScript v3 and Go v2 SDKs, which is a superset of those in the Java SDK and botocore.
 */
const THROTTLING: ReadonlySet<string> = new Set([
  ...["SlowDown", "Throttling", "ThrottlingException", "ThrottledException"],
  ...["RequestThrottled", "RequestThrottledException", "EC2ThrottledException"],
  ...["TooManyRequestsException", "RequestLimitExceeded", "LimitExceededException"],
  ...["BandwidthLimitExceeded", "ProvisionedThroughputExceededException"],
  ...["PriorRequestNotComplete", "TransactionInProgressException"],
]);

/** The error codes, besides those in `THROTTLING`, that are retryable even if the HTTP status is below 500. */
const RETRYABLE_CODES: ReadonlySet<string> = new Set([
  ...["RequestTimeout", "IncompleteBody", "BadDigest", "InternalError"],
  ...["RequestTimeoutException", "InternalFailure", "TooManyRequests"],
  ...["ConditionalRequestConflict", "OperationAborted", "ServiceUnavailable"],
]);
const RETRYABLE_STATUSES: ReadonlySet<number> = new Set([307, 408, 409]);

function codeOf({ status, code }: Rejection): ErrorCode {
  // S3 passes the throttling of its key service on as `KMS.ThrottlingException`.
  if (status === 429 || THROTTLING.has(code.replace(/^KMS\./, ""))) return "UNAVAILABLE";
  if (status === 507 || /Quota|StorageFull/.test(code)) return "RESOURCE_EXHAUSTED";
  if (status === 501) return "CONFIGURATION";
  const isRetryable = status >= 500 || RETRYABLE_STATUSES.has(status) || RETRYABLE_CODES.has(code);
  return isRetryable ? "UNAVAILABLE" : "CONFIGURATION";
}

/**
 * Whether a retry with fresh credentials may succeed. That includes `AccessDenied`, which S3 returns for a revoked
 * session token.
 */
export function rejectsCredentials({ code }: Rejection): boolean {
  return code === "AccessDenied" || Object.hasOwn(KEY_ADVICE, code);
}

function adviceFor({ code, message }: Rejection): string {
  // Match on the text, because stores use different codes for unsupported encryption and for an unknown KMS key.
  const isEncryption = code !== "AccessDenied" && /kms|encryption/i.test(`${code} ${message}`);
  if (isEncryption) return CHECK_ENCRYPTION;
  return (Object.hasOwn(ADVICE, code) ? ADVICE[code] : undefined) ?? CHECK_ADDRESS;
}

/** `action` is a phrase such as "reading s3://bucket/head". For a read, `key` is the object's key. */
export function rejectionError(action: string, rejection: Rejection, key = ""): ProglogError {
  const { status, code, message } = rejection;
  const errorCode = codeOf(rejection);
  const advice =
    errorCode === "RESOURCE_EXHAUSTED"
      ? "Free up space in the store"
      : errorCode === "CONFIGURATION" && adviceFor(rejection);
  const statusText = code === "" ? `status ${status}` : `${code}, status ${status}`;
  const quoted = message === "" ? "" : ` (${message})`;
  return new ProglogError(
    errorCode,
    `${action} failed with ${statusText}${quoted}${typeof advice === "string" ? `. ${advice}` : ""}`,
    code === FROZEN
      ? { details: { frozen: "true", key } }
      : { ...(code === "NoSuchBucket" && { details: { absent: "true" } }) },
  );
}
