// The sign-in form.

import { logIn } from "./api.js";
import { byId, notice, update } from "./dom.js";

export function showLogin(message, signedIn) {
  const [user, password, problem] = ["user", "password", "login-problem"].map(byId);
  let isWaiting = false;
  update(problem, message ? notice("warn", message) : null);
  user.focus();
  byId("login-form").onsubmit = async (event) => {
    event.preventDefault();
    if (isWaiting) return;
    isWaiting = true;
    update(problem);
    try {
      await logIn(user.value.trim(), password.value);
      signedIn();
    } catch (error) {
      // Authentication has been turned off since the form appeared.
      if (error.status === 412) return signedIn();
      const isWrong = /invalid user ID or password/.test(error.message);
      update(problem, notice("bad", "Not signed in", isWrong ? "The user name or password is wrong." : error.message));
      password.focus();
    } finally {
      password.value = "";
      isWaiting = false;
    }
  };
}
