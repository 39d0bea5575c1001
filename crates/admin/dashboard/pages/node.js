// One node's processor, memory, disk, compactions and admission control.

import { chart } from "../chart.js";
import { figure, h, heading, show } from "../dom.js";
import * as format from "../format.js";
import { historyCharts, line } from "../history.js";

export function node(text) {
  const id = parseInt(text) || 1;
  const memory = [line("resident_bytes", "blue", "all"), line("block_cache_bytes", "teal", "blocks"), line("column_cache_bytes", "violet", "columns"), line("query_bytes", "amber", "queries")];
  const waits = [line("queued_work", "blue", "queued"), line("throttled_writes", "amber", "throttled"), line("stalled_writes", "red", "stalled")];
  const charts = {
    "Processor": chart([line("cpu_cores", "blue", "cores in use")], format.decimal),
    "Memory": chart(memory, format.bytes),
    "Statements per second": chart([line("strong", "blue"), line("causal", "teal"), line("eventual", "amber")], format.rate),
    "Admission: seconds waited per second": chart(waits, format.decimal),
    "Wait for a processor": chart([line("scheduling_delay_ms", "violet", "mean")], format.duration),
    "Statement latency": chart([line("p50_ms", "blue", "p50"), line("p99_ms", "violet", "p99")], format.duration, true),
    "Disk: table files": chart([line("table_file_bytes", "blue", "size")], format.bytes),
    "Disk: free": chart([line("disk_available_bytes", "teal", "free")], format.bytes),
    "Disk: log sync": chart([line("fsync_ms", "violet", "mean")], format.duration),
    "Compactions: written per second": chart([line("compacted_bytes", "blue", "written")], format.bytes),
    "Compactions: backlog": chart([line("pending_compaction_bytes", "amber", "pending")], format.bytes),
    "Ranges": chart([line("replicas", "teal"), line("leaders", "blue")], format.decimal),
  };
  const [history, top, figures] = [historyCharts("History", charts, id), h(""), h(".figures")];
  return {
    element: h(".stack", top, figures, history.element),
    load: history.load,
    close: history.close,
    intervalMs: 2500,
    draw(data) {
      const now = (key) => (data.unheard.includes(id) ? null : data.latest(key));
      history.draw(data);
      show(figures, [
        figure("Processor", format.decimal(now("cpu_cores")), "cores in use"),
        figure("Memory", format.bytes(now("resident_bytes")), "resident"),
        figure("Disk", format.bytes(now("disk_available_bytes")), "free"),
        figure("Compaction backlog", format.bytes(now("pending_compaction_bytes")), "to be rewritten"),
        figure("Leaders", format.count(now("leaders")), `of ${format.count(now("replicas"))} replicas`),
        figure("Sessions", format.count(now("sessions")), "are open"),
      ]);
    },
    drawHealth({ nodes }) {
      const own = nodes.find((one) => one.id === id);
      if (!own && !text && nodes.length > 0) location.replace(`#/node/${nodes[0].id}`);
      const facts = own ? [format.sentence(own.state), own.sql_address, own.locality, own.started && `started ${format.moment(own.started)}`] : ["Not a member of the cluster"];
      const links = nodes.map((one) => h("a.button", { href: `#/node/${one.id}`, "aria-current": one.id === id && "page" }, `Node ${one.id}`));
      show(top, heading(`Node ${id}`, facts.filter(Boolean).join(" · "), links));
    },
  };
}
