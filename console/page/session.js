// Signing in and out, on a cluster with an access file or certificates.

import { session, signIn, signOut } from "./api.js";
import { byId, setText } from "./dom.js";

const LINK = "#sign-in=";
const isRequired = document.querySelector('meta[name="sign-in"]').getAttribute("content") === "required";

function showSignedOut(reason) {
  for (const element of [...byId("main").children, ...byId("top").children])
    element.toggleAttribute("hidden", !element.matches("h1, #theme, #signed-out"));
  byId("trouble").hidden = true;
  delete byId("top").dataset.state;
  setText(byId("signed-out-reason"), reason);
}

function showSignedIn({ principal, state_denial: denial }) {
  setText(byId("principal"), principal.split(":").at(-1));
  byId("principal").title = principal;
  byId("who").hidden = false;
  if (!denial) return;
  setText(byId("summary"), "");
  setText(byId("trouble"), `You cannot see the state of the cluster. ${denial}`);
  byId("trouble").hidden = false;
}

// Shows who is signed in. Resolves to "signed in", "denied" (may not see the cluster's state) or "signed out".
export async function checkSession(reason = "Your session has ended.") {
  if (!isRequired) return "signed in";
  try {
    const current = await session();
    showSignedIn(current);
    return current.state_denial ? "denied" : "signed in";
  } catch (error) {
    // A connection failure does not mean that the session has ended.
    if (error.status !== 401) return "signed in";
    showSignedOut(reason);
    return "signed out";
  }
}

// Uses the link in the address, if there is one. Resolves as `checkSession` does.
export async function startSession() {
  if (!isRequired) return "signed in";
  addEventListener("hashchange", () => location.hash.startsWith(LINK) && location.reload());
  byId("sign-out").addEventListener("click", () => signOut().finally(() => location.reload()));
  if (location.hash.startsWith(LINK)) {
    const code = location.hash.slice(LINK.length);
    history.replaceState(null, "", location.pathname);
    try {
      await signIn(code);
    } catch (error) {
      // Do not fall back to an earlier session, which may belong to another user.
      showSignedOut(`Cannot sign in: ${error.message}.`);
      return "signed out";
    }
  }
  return checkSession("");
}
