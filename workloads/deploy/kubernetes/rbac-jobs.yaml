# What `workloads soak`, `matrix` and `hunt` need for --on kubernetes. The pods themselves get no credentials.
#
#   kubectl apply --namespace NS --filename rbac-jobs.yaml
#
# The binding is for a service account, as in CI. Add your user or group to its subjects.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ordeal-jobs
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ordeal-jobs
rules:
  - { apiGroups: [batch], resources: [jobs], verbs: [create, list, delete] }
  # Secrets carry the system file and the client program. Kubernetes deletes them with the Job.
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  # Results are collected with `kubectl exec`. A WebSocket, which kubectl tries first, needs `get`.
  - { apiGroups: [""], resources: [pods/exec], verbs: [get, create] }
  # Events explain why a Job has no pods.
  - { apiGroups: [""], resources: [events], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ordeal-jobs
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: ordeal-jobs }
subjects:
  - { kind: ServiceAccount, name: ordeal-jobs }
