import { misconfigured, printable } from "#base";

export type Variables = Readonly<Record<string, string | undefined>>;

/** Where the objects of an archive are. */
export interface S3Address {
  readonly bucket: string;
  /** Empty, or with a slash at its end. */
  readonly prefix: string;
  /** Undefined for Amazon's servers. */
  readonly endpoint: string | undefined;
  readonly region: string;
}

export const DEFAULT_REGION = "us-east-1";
export const REGION: RegExp = /^[\w-]{1,64}$/;
/**
 * A placeholder for the bucket name. If an endpoint's host name contains it, requests use virtual-hosted-style URLs.
 */
const BUCKET_MARK = "{bucket}";

/** Parses an `s3://` location and its settings. Error messages omit the URLs, because a URL may contain a password. */
export function parseAddress(
  location: string,
  given: { endpoint?: string | undefined; region?: string | undefined; env: Variables },
): S3Address {
  const { env } = given;
  const [bucket = "", ...parts] = location.slice("s3://".length).replace(/\/$/, "").split("/");
  if (!/^[A-Za-z\d][\w.-]{1,253}[A-Za-z\d]$/.test(bucket)) {
    throw misconfigured(
      "the name after s3:// is not a valid bucket name. Use s3://BUCKET/PREFIX, and specify the credentials in " +
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY and the server's URL in AWS_ENDPOINT_URL",
    );
  }
  // Reject path segments that URL normalisation would drop or alter. Objects would otherwise be stored under a
  // different prefix than the one used to list them.
  if (parts.some((part) => /^\.{0,2}$|[\p{Cc}\p{Cs}]/u.test(part))) {
    throw misconfigured(
      `the prefix in the bucket ${bucket} contains an empty path segment, ".", ".." or a control character`,
    );
  }
  const region =
    firstSet(given.region, env["AWS_REGION"], env["AWS_DEFAULT_REGION"]) ?? DEFAULT_REGION;
  if (!REGION.test(region)) {
    throw misconfigured(
      `"${printable(region)}" is not a valid region. Use a name such as eu-central-1`,
    );
  }
  const endpoint = firstSet(given.endpoint, env["AWS_ENDPOINT_URL_S3"], env["AWS_ENDPOINT_URL"]);
  if (endpoint !== undefined && !isEndpoint(endpoint.replace(BUCKET_MARK, bucket))) {
    throw misconfigured(
      "the S3 endpoint must be a URL like https://s3.example.com, without a user, password or query",
    );
  }
  return { bucket, prefix: parts.map((part) => `${part}/`).join(""), endpoint, region };
}

/** The first value that is neither missing nor empty. */
export function firstSet(...values: (string | undefined)[]): string | undefined {
  return values.map((value) => value?.trim()).find((value) => value !== undefined && value !== "");
}

function isEndpoint(text: string): boolean {
  if (!/^https?:\/\/[^?#@]+$/i.test(text)) return false;
  return URL.canParse(text);
}

/** The URL of the bucket, without a slash at its end. */
export function bucketUrl({ bucket, endpoint, region }: S3Address): string {
  if (endpoint !== undefined) {
    const base = endpoint.replace(/\/+$/, "");
    return base.includes(BUCKET_MARK) ? base.replace(BUCKET_MARK, bucket) : `${base}/${bucket}`;
  }
  const host = `s3.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
  // Use a path-style URL if the bucket name has dots, which Amazon's wildcard certificate does not cover.
  return /^[a-z\d-]{3,63}$/.test(bucket)
    ? `https://${bucket}.${host}`
    : `https://${host}/${bucket}`;
}

/** Percent-encodes every character that RFC 3986 does not list as unreserved, to match AWS request signing. */
export function encodePart(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (each) => `%${each.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}
