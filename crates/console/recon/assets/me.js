// The visitor: the token of their login, who they are, and which pages they can use.

const SESSION = "ozonide.session";
/** The token of a visitor without a login. It opens the data of a cluster that verifies no access keys. */
const GUEST = "guest";

/** @type {Me} */
export const me = {
  user: null,
  principal: "",
  accessKey: null,
  role: null,
  roles: [],
  pages: { cluster: true, data: true, volumes: true, users: true, keys: false },
  needsLogin: false,
  hasKerberos: false,
  hasKeyFiles: false,
  hasSingleSignOn: false,
};

export function token() {
  return localStorage.getItem(SESSION) ?? GUEST;
}

export function hasToken() {
  return token() !== GUEST;
}

/** @param {string} token */
export function keepToken(token) {
  localStorage.setItem(SESSION, token);
}

/**
 * Forgets a token that has ended, unless another tab has logged in since the request with it was sent.
 * @param {string} ended
 */
export function dropToken(ended) {
  if (token() === ended) localStorage.removeItem(SESSION);
}
