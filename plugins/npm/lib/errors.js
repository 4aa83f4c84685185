// The package's only error type.

class TrizoneError extends Error {
  /** @param {string} error @param {string} [hint] @param {number} [status] */
  constructor(error, hint = "", status = 0) {
    super(hint ? `${error}\nHint: ${hint}` : error);
    Object.assign(this, { name: "TrizoneError", error });
    this.hint = hint;
    this.status = status;
  }

  /** Jest loads this module twice, inside and outside the sandbox of a test file. @param {any} value */
  static [Symbol.hasInstance](value) {
    return value?.name === "TrizoneError";
  }
}

module.exports = { TrizoneError };
