// The controls that inject and heal faults. The router generates fault_table.js from topology.base.faults.

import { injectFault } from "./api.js";
import { alertOf, button, byId, field, h, options, setText } from "./dom.js";
import { openDialog } from "./editor.js";
import { labelOf, labelWithUnit, plainText, spaced } from "./fault_labels.js";
import { FAULTS } from "./fault_table.js";
import { clickOnEnter } from "./table_dialogs.js";
import { failuresText, stopsProcess, timeLeft } from "./troubles.js";

// The faults that have a button on the map, with their arguments.
const SHORTCUTS = {
  node: { kill: {}, pause: {}, isolate: { only: "nodes" }, "slow-disk": { ms: 100 }, cut: {} },
  zone: { isolate: {}, delay: { ms: 100 } },
};
const faultNamed = (name) => FAULTS.find((fault) => fault.name === name);
const TOKEN_IN_LINK = /[#&]fault-token=([\w.~%/-]*)$/;

// Moves the token from the address bar to this tab's storage, so that it survives a reload and is not copied with the URL.
function takeTokenFromLink() {
  const found = TOKEN_IN_LINK.exec(location.hash);
  if (!found) return;
  history.replaceState(null, "", location.pathname + location.hash.slice(0, found.index));
  sessionStorage.setItem("fault-token", new URLSearchParams(found[0].slice(1)).get("fault-token"));
}

export class FaultControls {
  constructor(events) {
    // An error also stays beside the buttons until the next request, because later events soon push it out of sight.
    this.events = {
      add(event) {
        events.add(event);
        setText(byId("fault-error"), event.kind === "bad" ? event.text : "");
      },
    };
    takeTokenFromLink();
    addEventListener("hashchange", takeTokenFromLink);
    byId("more-faults").addEventListener("click", () => this.openForm("delay"));
    byId("heal").addEventListener("click", () => this.press({ action: "heal-all" }));
  }

  update(snapshot) {
    const { fault_injection: isOn, enable_faults_command: command } = (this.snapshot = snapshot);
    byId("fault-tools").hidden = !isOn;
    byId("fault-hint").hidden = isOn;
    setText(
      byId("fault-hint-how"),
      command ? "run" : "restart every node and router with this setting in cluster.yaml:",
    );
    setText(byId("fault-hint-code"), command || "fault_injection: {enabled: true}");
    this.listFaults(snapshot);
  }

  // Keeps the rows and changes only their text, so that a command stays selected during the countdown.
  listFaults({ active_faults: faults, nodes, fault_injection: isOn }) {
    const list = byId("faults");
    list.hidden = !faults.length;
    while (list.children.length > faults.length) list.lastChild.remove();
    faults.forEach((fault, index) => {
      const row =
        list.children[index] ??
        list.appendChild(h("li", {}, h("span"), h("span", { class: "left" }), h("p", { class: "more" })));
      const down = nodes.find((node) => node.state === "down" && stopsProcess(fault, node.id));
      const advice =
        down &&
        (down.restart_obstacle || (isOn ? "Choose Restart or Heal all." : `Start it with: ${down.start_command}`));
      for (const [part, text] of [fault.text, timeLeft(fault), advice ?? ""].entries())
        setText(row.children[part], text);
    });
  }

  // The buttons of a "node" or a "zone". A fault that needs another argument opens the form.
  buttons(kind, victim) {
    return h(
      "div",
      { class: "buttons", role: "group", "aria-label": `Faults for ${victim}` },
      Object.entries(SHORTCUTS[kind]).map(([fault, preset]) => {
        const { description, parameters } = faultNamed(fault);
        const request = { fault, victim, ...preset };
        const label = labelOf(fault);
        const isComplete = parameters.every((parameter) => !parameter.is_required || parameter.name in request);
        const title = `${requestText(request)}: ${plainText(description, { parameters })}`;
        return isComplete
          ? button(label, () => this.press(request), { title })
          : button(`${label}…`, () => this.openForm(fault, victim), { title });
      }),
    );
  }

  openForm(name, victim) {
    const fields = h("div", { class: "fault-form" });
    const showFields = () => {
      const fault = faultNamed(choice.value);
      fields.replaceChildren(
        h("p", {}, plainText(fault.description, fault)),
        ...fault.parameters.map((parameter) =>
          h(
            "div",
            {},
            field(labelWithUnit(parameter.name), this.control(fault, parameter, victim)),
            h("p", { class: "more" }, plainText(parameter.description, fault)),
          ),
        ),
      );
    };
    const choice = select(
      FAULTS.map((fault) => fault.name),
      name,
      { onchange: showFields },
      labelOf,
    );
    const inject = () =>
      guard(() => {
        const inputs = /** @type {NodeListOf<HTMLInputElement>} */ (fields.querySelectorAll("[name]"));
        const given = [...inputs].filter((input) => input.value || input.validity.badInput);
        const enteredValue = (input) =>
          input.type === "checkbox"
            ? input.checked
            : input.type === "number" && input.value
              ? input.valueAsNumber
              : input.value;
        return this.send({
          fault: choice.value,
          ...Object.fromEntries(given.map((input) => [input.name, enteredValue(input)])),
        }).catch((error) => Promise.reject(new Error(plainText(error.message, faultNamed(choice.value)))));
      });
    showFields();
    const guard = openDialog(
      "Inject a fault",
      [field("Fault", choice), fields],
      [button("Inject", inject, { class: "primary" })],
    );
  }

  control(fault, { name, type, choices, default: value, is_required: isRequired }, victim = this.snapshot.nodes[0].id) {
    const processes = [...this.snapshot.nodes, ...(fault.victims === "links" ? this.snapshot.routers : [])];
    const names = [...processes.map(({ id }) => id), ...new Set(this.snapshot.nodes.map(({ az }) => az))];
    if (name === "victim") return select(names, victim, { name });
    if (name === "to")
      return isRequired
        ? select(
            names,
            names.find((other) => other !== victim),
            { name },
          )
        : select(["", ...names], "", { name }, (other) => other || "the rest of the cluster");
    if (choices.length) return select(choices, value ?? choices[0], { name }, spaced);
    return h("input", {
      name,
      type: { bool: "checkbox", str: "text" }[type] ?? "number",
      value: name === "for" ? byId("heal-after").value : value,
    });
  }

  press(request, events = this.events) {
    return this.send(request, events).catch((error) => events.add({ kind: "bad", text: error.message }));
  }

  async send(request, events = this.events) {
    const isTimed = faultNamed(request.fault)?.parameters.some(({ name }) => name === "for");
    const token = sessionStorage.getItem("fault-token");
    events.add({ text: `requested: ${requestText(request)}` });
    try {
      const errors = await injectFault(
        isTimed ? { for: Number(byId("heal-after").value), ...request } : request,
        token,
      );
      const text = failuresText(
        request.action === "heal-all" ? "Could not heal" : `${requestText(request)} failed on`,
        errors,
      );
      if (text) events.add({ kind: "bad", text });
    } catch (error) {
      if (error.status !== 401) throw new Error(error.message);
      this.askToken(request, events, token && error.message);
    }
  }

  // Prompts for the token, which the router supplies only for its own user on its own machine, and only on Linux.
  askToken(request, events, wrong) {
    const submit = button(
      "Submit",
      () =>
        guard(() => {
          sessionStorage.setItem("fault-token", input.value.trim());
          this.press(request, events);
        }),
      { class: "primary" },
    );
    const input = clickOnEnter(h("input", { type: "password", name: "token", autocomplete: "off" }), submit);
    const reason = h(
      "p",
      {},
      "The router cannot verify that you are the user who started it, so fault injection requires the cluster's fault token. Enter the contents of the file ",
      h("code", {}, "fault-token"),
      " in the data or secrets directory, or the value of ",
      h("code", {}, "TRIZONE_FAULT_TOKEN"),
      ".",
    );
    const guard = openDialog(
      "Fault token",
      [reason, wrong && alertOf(`Authentication failed: ${wrong}.`), field("Token", input)],
      [submit],
    );
  }
}

// Describes a request in the words of `trizone fault`.
function requestText({ action, target, fault, victim, to, kind, ...values }) {
  const given = (faultNamed(fault)?.parameters ?? []).filter(
    ({ name, default: usual }) => name in values && values[name] !== usual,
  );
  const flags = given.map(({ name }) => `--${name.replaceAll("_", "-")} ${values[name]}`);
  return [action?.replace("-", " "), target, fault, victim, to, kind, ...flags].filter(Boolean).join(" ");
}

const select = (values, value, properties, text) =>
  Object.assign(h("select", properties, options(values, text)), { value });
