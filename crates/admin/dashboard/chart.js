// A time-series chart by uPlot that follows its box's width and the theme.

import { h } from "./dom.js";
import * as format from "./format.js";

const HEIGHT = 190;
const DAY = 86_400;
/** In seconds. */
const TICKS = [60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, DAY, 2 * DAY, 5 * DAY, 10 * DAY];
const BINARY = { incrs: Array.from({ length: 50 }, (_, power) => 2 ** power) };
const LINEAR = { range: (self, min, max) => [0, max > 0 ? max * 1.1 : 1] };
const LOGARITHMIC = { distr: 3, range: (self, min, max) => uPlot.rangeLog(min ?? 0.1, max ?? 10, 10, true) };

/** Each of `lines` is `{ label, key, color }`: a column of the history, and the name of a CSS variable. */
export function chart(lines, formatValue, isLogarithmic = false) {
  const element = h(".chart");
  let data = [[], ...lines.map(() => [])];
  let span = [0, 1];
  let plot = null;

  function create() {
    plot?.destroy();
    const style = getComputedStyle(element);
    const color = (name) => style.getPropertyValue(`--${name}`).trim();
    const axis = { stroke: color("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false }, gap: 6 };
    const tick = (seconds) => (new Date(seconds * 1000).setHours(0, 0, 0, 0) === seconds * 1000 ? format.day(seconds * 1000) : format.clock(seconds * 1000).slice(0, 5));
    const series = lines.map((line) => ({
      label: line.label,
      stroke: color(line.color),
      fill: lines.length === 1 ? `${color(line.color)}1c` : undefined,
      width: 1.8,
      points: { show: false },
      // Without the pointer on the chart, the legend has the newest values.
      value: (self, value, index, at) => formatValue(at === null ? self.data[index].at(-1) : value),
    }));
    const time = (self, value, index, at) => (span[1] - span[0] > DAY / 2 ? format.moment : format.clock)(at === null ? span[1] * 1000 : value * 1000);
    const decades = { filter: (self, ticks) => ticks, splits: (self, index, min, max) => powersOfTen(min, max) };
    const options = {
      width: element.clientWidth,
      height: HEIGHT,
      padding: [8, 14, 0, 0],
      cursor: { y: false, drag: { x: false }, sync: { key: "overview" } },
      scales: { x: { range: () => span }, y: isLogarithmic ? LOGARITHMIC : LINEAR },
      axes: [
        { ...axis, size: 28, space: 60, incrs: TICKS, grid: { show: false }, values: (self, ticks) => ticks.map(tick) },
        { ...axis, ...(isLogarithmic && decades), ...(formatValue === format.bytes && BINARY), size: 62, space: 36, grid: { stroke: color("line"), width: 1 }, values: (self, ticks) => ticks.map(formatValue) },
      ],
      series: [{ label: "", value: time }, ...series],
    };
    plot = new uPlot(options, data, element);
  }

  const sizes = new ResizeObserver(() => (plot ? plot.setSize({ width: element.clientWidth, height: HEIGHT }) : create()));
  sizes.observe(element);
  addEventListener("themechange", create);
  return {
    element,
    /** Shows the last `minutes` of `series`, or as much as there is. */
    draw(series, minutes) {
      const times = series.at.map((ms) => ms / 1000);
      const end = times.at(-1) ?? Date.now() / 1000;
      span = [Math.max(end - 60 * minutes, Math.min(times[0] ?? end, end - 120)), end];
      data = withGaps(times, lines.map((line) => series[line.key] ?? []));
      plot?.setData(data);
      plot?.setLegend({ idx: plot.cursor.idx });
    },
    close() {
      sizes.disconnect();
      removeEventListener("themechange", create);
      plot?.destroy();
    },
  };
}

/** Breaks the lines where samples are missing, as while a node was down. */
function withGaps(times, columns) {
  const step = Math.min(...times.slice(1).map((time, at) => time - times[at]));
  const padded = (value, filler) => times.flatMap((time, at) => (times[at + 1] - time > 2 * step ? [value(at), filler(time)] : [value(at)]));
  return [padded((at) => times[at], (time) => time + step), ...columns.map((column) => padded((at) => column[at] ?? null, () => null))];
}

function powersOfTen(min, max) {
  const [first, last] = [min, max].map((bound) => Math.round(Math.log10(bound)));
  return Array.from({ length: last - first + 1 }, (_, step) => 10 ** (first + step));
}
