import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Runs main(arguments) of a program that scripts/bundle.js has built. */
export async function launch(program) {
  const url = new URL(`../dist/programs/${program}.js`, import.meta.url);
  if (!existsSync(fileURLToPath(url))) {
    process.stderr.write(`skerry is not built: ${fileURLToPath(url)} is missing; run: npm run build\n`);
    process.exit(1);
  }
  const { main } = await import(url.href);
  await main(process.argv.slice(2));
}
