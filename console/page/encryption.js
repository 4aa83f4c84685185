// The root key and the encrypted tables: polled while the view is visible.

import { encryption } from "./api.js";
import { h, setText } from "./dom.js";
import { count } from "./format.js";
import { cell, Panel, PolledView } from "./panel.js";

const TABLES_SHOWN_MAX = 200;
const STATES = { encrypted: "Encrypted", encrypting: "Being encrypted" };
const hasProblem = (one) => Boolean(one.KeyProblem);

const tableRow = (one) =>
  h(
    "tr",
    {},
    h("th", { scope: "row" }, one.TableName),
    cell(one.Region),
    h("td", { class: one.State !== "encrypted" && "warn-text" }, STATES[one.State] ?? one.State),
    h("td", { class: "said" }, one.KeyArn ?? "AWS owned key"),
    h("td", { class: hasProblem(one) && "said bad" }, one.TableStatus, hasProblem(one) && h("div", {}, one.KeyProblem)),
  );

const keyRow = (report) =>
  h(
    "tr",
    {},
    h("th", { scope: "row" }, report.RootKeyId),
    h("td", { class: "said" }, report.RootKeyFile),
    cell(report.EncryptsAll ? "All tables" : "Tables that request it"),
    cell(report.Kms),
  );

export class EncryptionView extends PolledView {
  constructor(root) {
    super(root, encryption);
    root.append(this.trouble);
    this.tables = new Panel(root, "Encrypted tables", ["Table", "Region", "State", "KMS key", "Table status"], []);
    this.key = new Panel(root, "Root key", ["Version", "File", "Encrypts", "KMS"], []);
  }

  show(report) {
    setText(this.trouble, report.RouterProblem && `This router has a problem: ${report.RouterProblem}`);
    const all = report.Tables.toSorted((one, other) => Number(hasProblem(other)) - Number(hasProblem(one)));
    const note =
      all.length > TABLES_SHOWN_MAX
        ? `To see all ${count(all.length)} tables, run: trizone encryption status`
        : "Sort keys are not encrypted.";
    this.tables.show(
      all.slice(0, TABLES_SHOWN_MAX).map(tableRow),
      all.length ? note : "No table is encrypted. To encrypt one, set its SSESpecification.",
    );
    if (report.RootKeyId)
      this.key.show(
        [keyRow(report)],
        "Keep a copy of this file. Encrypted tables and their backups cannot be read without it.",
      );
    else this.key.show([], "No root key is in use yet.");
  }
}
