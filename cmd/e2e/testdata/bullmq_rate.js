// Prints how many jobs a second BullMQ adds and completes, with 50 producers and 50 consumers.
// The arguments are servers as HOST:PORT. They share the producers and the consumers.
const { Queue, Worker } = require('bullmq')

const jobs = 4000
const clients = 50

/** @param {string[]} servers */
async function main (servers) {
  const name = `{rate${Date.now()}}`
  const connections = servers.map(server => ({ host: server.split(':')[0], port: Number(server.split(':')[1]) }))
  const queues = connections.map(connection => new Queue(name, { connection }))
  const workers = connections.map(connection => new Worker(name, async () => 1, { connection, concurrency: clients / servers.length }))
  await Promise.all([...queues, ...workers].map(client => client.waitUntilReady()))
  const began = performance.now()
  const completed = new Promise((resolve, reject) => {
    let left = jobs
    for (const worker of workers) worker.on('error', reject).on('completed', () => --left === 0 && resolve(null))
  })
  await Promise.all(Array.from({ length: clients }, async (_, client) => {
    for (let n = client; n < jobs; n += clients) await queues[client % queues.length].add('job', { n, padding: 'x'.repeat(100) })
  }))
  await completed
  console.log(jobs / (performance.now() - began) * 1000)
  process.exit(0)
}

main(process.argv.slice(2))
