// The Backups view: recovery timelines, jobs, backups and schedules. It polls while it is visible.

import { backups, dynamodb } from "./api.js";
import { h, setText } from "./dom.js";
import { openDialog } from "./editor.js";
import { bytes, count, moment, tableName } from "./format.js";
import { cell, figure, Panel, PolledView } from "./panel.js";
import { Timeline } from "./timeline.js";

const BACKUPS_SHOWN_MAX = 200;
const JOBS_SHOWN_MAX = 200;
const NUMBERS = ["Items", "Size", "Stored", "Backups kept"];
const head = (text, title) => h("th", { scope: "row", title }, text);
const bad = (text) => h("td", { class: "said bad" }, text);
const waits = (one) => one.problem && h("div", { class: "warn-text" }, `Waiting: ${one.problem}`);
const running = (one) =>
  h(
    "td",
    { class: "said" },
    h("progress", { value: one.done, "aria-label": "Progress" }),
    one.is_queued ? " queued" : ` ${Math.floor(100 * one.done)} %`,
    waits(one),
  );

function askToRestore(tableArn, atMs, operation, request) {
  const [region, source] = [tableArn.split(":")[3], tableArn.split("/")[1]];
  const restore = h(
    "button",
    {
      type: "button",
      class: "primary",
      onclick: () => guard(() => dynamodb(operation, { ...request, TargetTableName: name.value.trim() }, region)),
    },
    "Restore",
  );
  const name = h("input", {
    value: `${source}-restored`,
    autocomplete: "off",
    onkeydown: (event) => event.key === "Enter" && restore.click(),
  });
  const guard = openDialog(
    `Restore ${source} as of ${moment(atMs)}`,
    [h("label", { class: "field" }, "Name of the new table", name)],
    [restore],
  );
}

function backupRow(one) {
  const state = one.damage
    ? bad(`Damaged: ${one.damage}`)
    : one.status === "CREATING"
      ? running(one)
      : h("td", { class: "said" }, one.status, waits(one));
  const onclick = () => askToRestore(one.table_arn, one.moment_ms, "RestoreTableFromBackup", { BackupArn: one.arn });
  return h(
    "tr",
    {},
    head(one.name, one.arn),
    cell(tableName(one.table_arn)),
    state,
    [one.moment_ms, one.expires_ms].map(moment).map(cell),
    [count(one.items), bytes(one.size_bytes), bytes(one.stored_bytes)].map(figure),
    cell(
      one.status === "AVAILABLE" &&
        h(
          "button",
          { type: "button", class: "link", id: one.arn, "aria-label": `Restore ${one.name}`, onclick },
          "Restore",
        ),
    ),
  );
}

function jobState(one) {
  if (one.is_cancelled) return cell("Cancelled");
  return one.failure ? bad(`Failed: ${one.failure}`) : one.is_active ? running(one) : cell("Done");
}

const jobRow = (one) =>
  h(
    "tr",
    {},
    head(tableName(one.table_arn), one.id),
    cell(one.kind),
    jobState(one),
    [one.started_ms, one.ended_ms].map(moment).map(cell),
    figure(count(one.items)),
  );

const scheduleRow = (one) =>
  h(
    "tr",
    {},
    head(one.name),
    [tableName(one.table_arn), `${one.cron} (${one.timezone})`, moment(one.last_ms)].map(cell),
    h("td", { class: "said" }, moment(one.next_ms), waits(one)),
    figure(count(one.keep)),
  );

export class BackupsView extends PolledView {
  constructor(root) {
    super(root, backups);
    this.none = h(
      "p",
      { class: "panel more", hidden: true },
      "Point-in-time recovery is not enabled for any table. Enable it with: trizone backup recovery TABLE on",
    );
    root.append(this.trouble, this.none);
    this.timelines = new Map();
    this.jobs = new Panel(
      root,
      "Restores, exports and imports",
      ["Table", "Job", "State", "Started", "Ended", "Items"],
      NUMBERS,
    );
    this.backups = new Panel(
      root,
      "Backups",
      ["Name", "Table", "State", "As of", "Expires", "Items", "Size", "Stored", "Action"],
      NUMBERS,
    );
    this.schedules = new Panel(
      root,
      "Schedules",
      ["Name", "Table", "Cron", "Last run", "Next run", "Backups kept"],
      NUMBERS,
    );
  }

  show(report) {
    setText(this.trouble, report.archive_problem && `Backups cannot be checked or deleted: ${report.archive_problem}`);
    this.showTimelines(report);
    const jobs = report.jobs.toSorted(
      (one, other) => other.is_active - one.is_active || other.id.localeCompare(one.id),
    );
    const moreJobs =
      jobs.length > JOBS_SHOWN_MAX ? `To see all ${count(jobs.length)} jobs, run: trizone backup list --json` : "";
    this.jobs.show(jobs.slice(0, JOBS_SHOWN_MAX).map(jobRow), jobs.length ? moreJobs : "No jobs.");
    const all = report.backups.toSorted(
      (one, other) => Number(!!other.damage) - Number(!!one.damage) || other.created_ms - one.created_ms,
    );
    const more =
      all.length > BACKUPS_SHOWN_MAX ? `To see all ${count(all.length)} backups, run: trizone backup list` : "";
    this.backups.show(
      all.slice(0, BACKUPS_SHOWN_MAX).map(backupRow),
      all.length
        ? more
        : "No backups. Select a table under Data and choose Back up, or run: trizone backup create TABLE",
    );
    this.schedules.show(
      report.schedules.map(scheduleRow),
      report.schedules.length ? "" : 'No schedules. Add one with: trizone backup schedule TABLE "0 3 * * *" --keep 7',
    );
  }

  showTimelines(report) {
    this.none.hidden = report.recoveries.length > 0;
    for (const [arn, timeline] of this.timelines) {
      if (report.recoveries.some((one) => one.table_arn === arn)) continue;
      timeline.element.remove();
      this.timelines.delete(arn);
    }
    for (const recovery of report.recoveries) {
      const arn = recovery.table_arn;
      if (!this.timelines.has(arn)) {
        const restore = (second) =>
          askToRestore(arn, second * 1000, "RestoreTableToPointInTime", {
            SourceTableArn: arn,
            RestoreDateTime: second,
          });
        this.timelines.set(arn, new Timeline(arn, restore));
        this.none.before(this.timelines.get(arn).element);
      }
      this.timelines.get(arn).update(
        recovery,
        report.backups.filter((one) => one.table_arn === arn),
      );
    }
  }
}
