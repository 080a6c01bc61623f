# Three nodes of the sample store. Replace them with your own services; their images are used unmodified.
x-node: &node
  image: python:3-slim
  volumes: ["./notes.py:/notes.py:ro"]

services:
  n1:
    <<: *node
    command: [python3, /notes.py, n1, 0.0.0.0, "n1=n1,n2=n2,n3=n3", /var/tmp]
  n2:
    <<: *node
    command: [python3, /notes.py, n2, 0.0.0.0, "n1=n1,n2=n2,n3=n3", /var/tmp]
  n3:
    <<: *node
    command: [python3, /notes.py, n3, 0.0.0.0, "n1=n1,n2=n2,n3=n3", /var/tmp]
