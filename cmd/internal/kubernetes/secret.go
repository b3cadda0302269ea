package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// CreateSecret creates a Secret, and reports whether it is new. It leaves an existing Secret unchanged. So it needs only
// the right to create Secrets, and none to read them.
func (a *API) CreateSecret(ctx context.Context, name string, labels map[string]string, data map[string][]byte) (created bool, err error) {
	body, err := json.Marshal(map[string]any{
		"apiVersion": "v1", "kind": "Secret", "metadata": map[string]any{"name": name, "labels": labels}, "data": data,
	})
	if err != nil {
		return false, err
	}
	_, err = a.call(ctx, http.MethodPost, "/api/v1/namespaces/"+a.namespace+"/secrets", body)
	if refused := (*statusError)(nil); errors.As(err, &refused) && refused.status == http.StatusConflict {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("create the Secret %s: %w", name, err)
	}
	return true, nil
}
