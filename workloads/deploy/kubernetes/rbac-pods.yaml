# What `workloads run --cluster kubernetes` and `nemesis --selector` need. The runner's pod and the agents get no credentials.
#
#   kubectl apply --namespace NS --filename rbac-pods.yaml
#
# The binding is for a service account, as in CI. Add your user or group to its subjects.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ordeal-pods
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ordeal-pods
rules:
  # The store's pods are watched, and deleted only by `delete-pod`. The runner's pod is created and deleted.
  - { apiGroups: [""], resources: [pods], verbs: [get, list, watch, create, delete] }
  # The connection to the runner and the agents. A WebSocket, which kubectl tries first, needs `get`.
  - { apiGroups: [""], resources: [pods/attach], verbs: [get, create] }
  # The nodes' logs, for the report.
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
  # The agents. Runs with `--nemesis none` do not need this rule.
  - { apiGroups: [""], resources: [pods/ephemeralcontainers], verbs: [update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ordeal-pods
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: ordeal-pods }
subjects:
  - { kind: ServiceAccount, name: ordeal-pods }
