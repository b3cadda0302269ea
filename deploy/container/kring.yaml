# Settings in the image. Mount your own file here, or set the flags and variables, which override it.
dev: # `docker run -p 127.0.0.1:8080:8080 localhost/kring:dev dev` serves the host, which decides who reaches the port
  http: 0.0.0.0:8080
  insecure: true
