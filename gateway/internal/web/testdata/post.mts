// Posts standard input, as it arrives, to the URL in the first argument, and prints the answer as it arrives.
export {}

declare const process: {
  argv: string[]
  stdin: AsyncIterable<Uint8Array>
  stdout: { write(bytes: Uint8Array): void }
  exitCode: number
}

const init = { method: 'POST', body: process.stdin, duplex: 'half' }
try {
  const response = await fetch(process.argv[2], init as unknown as RequestInit)
  const reader = response.body!.getReader()
  for (let part = await reader.read(); !part.done; part = await reader.read()) process.stdout.write(part.value)
  if (!response.ok) process.exitCode = 1
} catch (error) {
  console.error(error)
  process.exitCode = 1
}
