// Pipelines and their members.

import { html } from "./dom.js";
import { duration } from "./format.js";
import { get } from "./server.js";
import { badge, datanodeLink, datanodesOf, explanation, heading, list, matches, search, state } from "./widgets.js";

/** @type {(cluster: Cluster) => Column<Pipeline>[]} */
export function pipelineColumns(cluster) {
  const node = datanodesOf(cluster);
  const members = (/** @type {Pipeline} */ { members, leader }) =>
    members.map((id) => html("div", {}, datanodeLink(node(id)), id === leader && members.length > 1 && [" ", badge("neutral", "Leader")]));
  const age = (/** @type {Pipeline} */ { createdMs }) => (cluster.timeMs - (createdMs ?? cluster.timeMs)) / 1000;
  return [
    { title: "Pipeline", cell: (row) => html("span", { class: "id long" }, row.id), order: (row) => row.id },
    { title: "State", cell: (row) => state(row.state), order: (row) => row.state },
    { title: "Replication", isMinor: true, cell: (row) => row.replication, order: (row) => row.members.length },
    { title: "Datanodes", cell: members },
    { title: "Age", isMinor: true, cell: (row) => duration(age(row)), order: age, isNumber: true },
  ];
}

/** @type {(visit: Visit) => Promise<Page>} */
export async function pipelinesPage({ cluster, query }) {
  /** @type {{pipelines: Pipeline[], explanation: string[]}} */
  const view = await get("pipelines");
  const node = datanodesOf(cluster);
  const rows = view.pipelines.filter((row) =>
    matches(query, row.id, row.state, row.replication, ...row.members.flatMap((id) => [id, node(id).host, node(id).name ?? null])),
  );
  const content = [
    heading("Pipelines", search("filter", "Id, state or host", query)),
    html("div", { class: "card" }, list("pipelines", pipelineColumns(cluster), rows, query, "Replication")),
    explanation("Why there are this many", view.explanation),
  ];
  return { title: "Pipelines", content };
}
