import type { components } from '../../bin/dashboard-check/openapi'

declare global {
  /** The schemas of openapi.json by name, such as Api['Cluster']. */
  type Api = components['schemas']
}
