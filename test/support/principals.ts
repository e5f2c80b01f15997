/** The default of `--jwt-principal-prefix`. */
const PREFIX = "jwt:";

/** The subjects of real providers, and the longest one, with characters that are special in some format. */
export const SUBJECTS: readonly string[] = [
  "system:serviceaccount:shop:orders",
  "auth0|abc",
  "f81d4fae-7dec-11d0-a765-00a0c91e6bf6",
  String.raw`a (b #c \n *  d=e %41 <f> [g {h $& ; /: `.padEnd(255 - PREFIX.length - 1, "x") + "\\",
];

export const PRINCIPALS: readonly string[] = SUBJECTS.map((subject) => PREFIX + subject);
