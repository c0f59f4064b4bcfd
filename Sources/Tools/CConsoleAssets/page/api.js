// Requests to the member that served the page. The token is kept in sessionStorage, so it ends with the tab.

import { parse } from "./json.js";

const TOKEN = "spine-token";
const TIMEOUT_SECONDS = 5;
/** A search may take 10 seconds for a page, after waiting for others. */
export const SLOW_TIMEOUT_SECONDS = 30;

/** `status` is 0 if there was no response. */
export class RequestError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Dispatches "unauthenticated" when the member rejects the token, or wants one. */
export const session = new EventTarget();

// A browser that blocks site data throws on any use of sessionStorage. The token then lasts until the next reload.
function stored(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

let token = stored((storage) => storage.getItem(TOKEN));

export const hasToken = () => token !== null;

export function forgetToken() {
  token = null;
  stored((storage) => storage.removeItem(TOKEN));
}

async function send(url, options, seconds) {
  let response, text;
  try {
    response = await fetch(url, { ...options, redirect: "error", signal: AbortSignal.timeout(seconds * 1000) });
    text = await response.text();
  } catch (error) {
    throw new RequestError(0, error.name === "TimeoutError" ? `No response within ${seconds} seconds` : "The connection failed");
  }
  if (!response.ok) throw new RequestError(response.status, cause(text) || `HTTP status ${response.status}`);
  return text;
}

/** From an OperationOutcome, or an error of the console or the JSON gateway. A proxy may send neither. */
function cause(text) {
  try {
    const body = JSON.parse(text);
    const message = body.issue?.map((issue) => issue.diagnostics).join("; ") ?? body.error;
    return message.replace(/^(etcdserver|spine): /, "").replace(/^./, (first) => first.toUpperCase());
  } catch {
    return "";
  }
}

export async function getText(route, seconds = TIMEOUT_SECONDS) {
  const sent = token;
  try {
    return await send(`api/${route}`, { headers: sent ? { authorization: `Bearer ${sent}` } : {} }, seconds);
  } catch (error) {
    // An issuer guards FHIR even while there is no login to offer.
    if (error.status === 401 && !(await needsLogin().catch(() => true))) {
      throw new RequestError(401, "This member's FHIR bases need a token. To read them here, run spinectl auth enable and sign in");
    }
    if (error.status === 401 && sent === token) session.dispatchEvent(new Event("unauthenticated"));
    throw error;
  }
}

export const getJSON = async (route, seconds) => JSON.parse(await getText(route, seconds));

/** A resource as json.js represents it, with its numbers as they were stored. `path` starts with the base. */
export const getResource = async (path) => parse(await getText(path, SLOW_TIMEOUT_SECONDS));

// Logins use the JSON gateway's public methods, with their throttling and audit.
const gateway = async (method, body, seconds) =>
  JSON.parse(await send(`../v3/auth/${method}`, { method: "POST", body: JSON.stringify(body) }, seconds));

export const needsLogin = async () => (await gateway("status", {}, TIMEOUT_SECONDS)).enabled === true;

export async function logIn(name, password) {
  token = (await gateway("authenticate", { name, password }, SLOW_TIMEOUT_SECONDS)).token;
  stored((storage) => storage.setItem(TOKEN, token));
}
