// The controls for injecting faults, and the instructions for restarting a killed node.

import { ApiError, injectFault } from "./api.js";
import { h } from "./dom.js";
import { listed } from "./format.js";

const SECONDS = [5, 10, 30, 60];
const DELAYS_MS = [20, 100, 500, 2000];
const TOKEN_IN_LINK = /[#&]fault-token=([\w.~%/-]*)$/;

// Moves the token from the address bar to this tab's storage, so that it survives a reload and is not copied with the URL.
function takeTokenFromLink() {
  const found = TOKEN_IN_LINK.exec(location.hash);
  if (!found) return;
  history.replaceState(null, "", location.pathname + location.hash.slice(0, found.index));
  sessionStorage.setItem("fault-token", new URLSearchParams(found[0].slice(1)).get("fault-token"));
}

export class FaultControls {
  constructor(root, events) {
    this.root = root;
    this.events = events;
    takeTokenFromLink();
    addEventListener("hashchange", takeTokenFromLink);
    this.isBuilt = null;
    this.seconds = select(SECONDS, 10, (value) => `${value} s`);
    this.delay = select(DELAYS_MS, 100, (value) => `${value} ms`);
  }

  update(snapshot) {
    const canBreak = snapshot.nodes.some((node) => node.can_break);
    if (canBreak && this.isBuilt !== "tools") {
      this.isBuilt = "tools";
      this.root.replaceChildren(
        h("label", {}, "Heal after ", this.seconds),
        h("label", {}, "Delay by ", this.delay),
        h("button", { type: "button", onclick: () => this.press("heal") }, "Heal all"));
    } else if (!canBreak && !this.isBuilt) {
      this.isBuilt = "hint";
      this.root.replaceChildren(h("p", { class: "more" }, "To inject faults from the console, start the cluster with ", h("code", {}, "--fault-injection")));
    }
  }

  async press(action, target = "") {
    const request = { action, target, seconds: Number(this.seconds.value), ms: Number(this.delay.value) };
    const token = sessionStorage.getItem("fault-token");
    try {
      const nodes = await injectFault(request, token);
      const refused = Object.entries(nodes).filter(([, why]) => why);
      const isDone = Object.keys(nodes).length > refused.length;
      // Nodes report link faults and healing themselves. A killed or paused node cannot, so add the event here.
      if (!isDone || action === "kill" || action === "pause") this.events.add({ kind: "bad", text: requestText(request, isDone) });
      for (const [node, why] of refused) this.events.add({ kind: "bad", text: `fault request to ${node} failed: ${why}` });
    } catch (error) {
      if (error instanceof ApiError && error.status === 401) this.askToken(request, token && error.message);
      else this.events.add({ kind: "bad", text: error.message });
    }
  }

  // Prompts for the token, which the router supplies only for its own user on its own machine, and only on Linux.
  askToken({ action, target }, wrong) {
    const input = h("input", { type: "password", name: "token", required: true, autocomplete: "off" });
    const dialog = h("dialog", { "aria-labelledby": "token-title", onclose: () => dialog.remove() },
      h("form", { method: "dialog", onsubmit: () => {
        sessionStorage.setItem("fault-token", input.value.trim());
        this.press(action, target);
      } },
        h("h2", { id: "token-title" }, "Fault token"),
        h("p", {}, "The router cannot verify that you are the user who started it, so fault injection requires the cluster's fault token. Enter the contents of the file ", h("code", {}, "fault-token"),
          " in the data directory, or the value of ", h("code", {}, "TRIZONE_FAULT_TOKEN"), "."),
        wrong && h("p", { class: "error", role: "alert" }, `Authentication failed: ${wrong}.`),
        h("label", { class: "field" }, "Token", input),
        h("div", { class: "dialog-end" },
          h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
          h("button", { class: "primary" }, "Submit"))));
    document.body.append(dialog);
    dialog.showModal();
  }
}

function requestText({ action, target, seconds, ms }, isDone) {
  const what = {
    kill: `kill ${target}`,
    pause: `pause ${target} for ${seconds} s`,
    cut: `cut off ${target} for ${seconds} s`,
    delay: `delay ${target} by ${ms} ms for ${seconds} s`,
    heal: "heal all faults",
  }[action];
  return isDone ? `requested: ${what}` : `failed to ${what}: no node accepted the request`;
}

function select(values, chosen, text) {
  return h("select", {}, values.map((value) => h("option", { value, selected: value === chosen }, text(value))));
}

// Shows below the map how to restart each node that is down.
export class Restarts {
  constructor(root) {
    this.list = h("div", { class: "restarts", role: "status" });
    this.shown = "";
    root.after(this.list);
  }

  update(snapshot) {
    const down = snapshot.nodes.filter((node) => node.state === "down" && !node.retired);
    const shown = JSON.stringify(down.map((node) => [node.id, node.start_command]));
    if (shown === this.shown) return;
    this.shown = shown;
    const commands = down.filter((node) => node.start_command);
    const others = down.filter((node) => !node.start_command).map((node) => node.id);
    this.list.replaceChildren(
      ...commands.map((node) => h("p", {}, `${node.id} does not restart automatically. Start it with: `, h("code", {}, node.start_command), copyButton(node))),
      ...(others.length ? [h("p", {}, `Nodes do not restart automatically. Start the container or process for ${listed(others)}.`)] : []));
  }
}

function copyButton(node) {
  // Browsers provide the clipboard only in secure contexts.
  if (!navigator.clipboard) return null;
  const button = h("button", { type: "button", class: "quiet", "aria-label": `Copy the command that starts ${node.id}`, onclick: async () => {
    await navigator.clipboard.writeText(node.start_command);
    button.textContent = "Copied";
  } }, "Copy");
  return button;
}
