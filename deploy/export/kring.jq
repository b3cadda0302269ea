# Converts the lines of kring export for etcd and Consul, which expect standard base64.

# In jq 1.6, gsub and join take quadratic time.
def replace($old; $new): [split($old)[] | ., $new][:-1] | add;
def base64($field):
  if .[$field + "_base64"]
  then .[$field + "_base64"] | replace("-"; "+") | replace("_"; "/") | . + "==="[:(4 - length % 4) % 4]
  else .[$field] // error("a line has no \($field): convert a file from kring export --file") | @base64
  end;
