import { KEYS, launchS3Server, type S3Server } from "./s3-server.ts";

/** The only key of the server's built-in key management. */
export const MINIO_KMS_KEY = "test-key";

export function launchMinio(port: number): Promise<S3Server> {
  return launchS3Server({
    program: "minio",
    args: ["server", "data", "--quiet", `--address=127.0.0.1:${port}`],
    variables: {
      MINIO_ROOT_USER: KEYS.accessKeyId,
      MINIO_ROOT_PASSWORD: KEYS.secretAccessKey,
      MINIO_KMS_SECRET_KEY: `${MINIO_KMS_KEY}:${Buffer.alloc(32, 1).toString("base64")}`,
      // By default, MinIO opens a second port for its console, and checks online for updates.
      MINIO_BROWSER: "off",
      MINIO_UPDATE: "off",
    },
    port,
  });
}
