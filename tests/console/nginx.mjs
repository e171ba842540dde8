// An nginx on loopback.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";

import { eventually } from "./harness.mjs";

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

/** Resolves when nginx answers. `location` goes into its server block, and `upstream` beside that. */
export async function startNginx(port, location, upstream = "") {
  const directory = await mkdtemp(`${tmpdir()}/kontiki-nginx-`);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((it) => `${it}_temp_path ${it};`);
  const server = `listen 127.0.0.1:${port}; ${location}`;
  const http = `access_log off; log_not_found off; ${temporary.join(" ")} ${upstream} server { ${server} }`;
  await writeFile(`${directory}/nginx.conf`, `daemon off; master_process off; pid pid; events {} http { ${http} }`);
  const flags = ["-p", directory, "-c", "nginx.conf", "-e", "stderr"];
  const nginx = spawn(process.env.NGINX_BIN, flags, { stdio: "inherit" });
  const stop = async () => {
    if (nginx.kill()) await once(nginx, "exit");
    await rm(directory, { recursive: true });
  };
  await eventually(() => fetch(`http://127.0.0.1:${port}/`)).catch(async (error) => {
    await stop();
    throw error;
  });
  return { stop };
}
