const CIRCLE = "M12 3a9 9 0 1 0 .01 0z";

const PATHS = {
  logo: "M9.5 4.5h5M6 9.5h12M4.5 14.5h15M4 19.5h4M16 19.5h4",
  overview: "M4 4h6v9H4zM14 4h6v4h-6zM4 17h6v3H4zM14 12h6v8h-6z",
  stacks: "M12 4l9 4-9 4-9-4zM3 12.5l9 4 9-4M3 17l9 4 9-4",
  services: "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9",
  tasks: "M4 6h1M9 6h11M4 12h1M9 12h11M4 18h1M9 18h11",
  nodes: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.5M7.5 17h.5",
  volumes: "M5 6c0-4 14-4 14 0s-14 4-14 0v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0",
  secrets: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3M12 15v1",
  events: "M3 12h4l3-7 4 14 3-7h4",
  audit: "M6 3h12v18H6zM9.5 8h5M9.5 12h5M9.5 16h2",
  log: "M5 6h14M5 10h9M5 14h14M5 18h7",
  terminal: "M5 7l5 5-5 5M13 17h6",
  search: "M10.5 4a6.5 6.5 0 1 0 .01 0zM15.5 15.5L20 20",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  check: "M5 12.5l4.5 4.5L19 7.5",
  close: "M6 6l12 12M18 6L6 18",
  menu: "M4 7h16M4 12h16M4 17h16",
  theme: `${CIRCLE}M12 3v18M12 9h8M12 15h8`,
  logout: "M10 4H5v16h5M10 12h10M16 8l4 4-4 4",
  good: `${CIRCLE}M8 12.5l3 3 5-6`,
  bad: `${CIRCLE}M12 7.5V13M12 16.400v.1`,
  warning: "M12 4l9.5 16h-19zM12 10v4M12 17v.1",
  pause: `${CIRCLE}M10 9v6M14 9v6`,
  busy: `${CIRCLE}M12 7v5l3.5 2`,
  neutral: `${CIRCLE}M8.5 12h7`,
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class={`icon icon-${name}`} viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
