/** The root of all errors. Its subclasses are generated, and have the names and the hierarchy of those in Python. */

export interface Advice {
  readonly field?: string;
  readonly limit?: string;
  readonly fix?: string;
  /** How long the node wants a caller to wait. */
  readonly retryAfterS?: number;
}

export class QuorateError extends Error {
  override name = "QuorateError";
  readonly field: string;
  readonly limit: string;
  readonly fix: string;
  readonly retryAfterS: number;

  constructor(
    readonly detail: string,
    { field = "", limit = "", fix = "", retryAfterS = 0 }: Advice = {},
  ) {
    const parts = [field ? `${field}: ${detail}` : detail, limit && `limit: ${limit}`, fix && `fix: ${fix}`];
    super(
      parts
        .filter(Boolean)
        .join("; ")
        .replace(/[\s\p{Cc}]+/gu, " "),
    );
    this.field = field;
    this.limit = limit;
    this.fix = fix;
    this.retryAfterS = retryAfterS;
  }
}
