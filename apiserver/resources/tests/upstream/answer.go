package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/warning"
	"k8s.io/kubernetes/pkg/printers"
	printersinternal "k8s.io/kubernetes/pkg/printers/internalversion"
)

// What the server gives every object. The test of our side does the same.
const (
	uid     = types.UID("11111111-2222-3333-4444-555555555555")
	version = "1"
	// Stands for the time of a request.
	now = "2026-12-20T00:00:00Z"
)

var (
	created = metav1.Unix(1262304000, 0)
	today   = regexp.MustCompile(time.Now().UTC().Format("2006-01-02") + `T[0-9:.]+Z`)
	tables  = printers.NewTableGenerator().With(printersinternal.AddHandlers)
)

// answer is what upstream makes of a request.
type answer struct {
	// Reason and field of each cause, sorted; nil if the object is accepted.
	refused  []string
	causes   []metav1.StatusCause
	object   any
	row      []any
	warnings []string
}

// warnings collects what a request is warned of.
type warnings struct{ texts []string }

func (w *warnings) AddWarning(_, text string) { w.texts = append(w.texts, text) }

func (k *kind) gv() schema.GroupVersion {
	return schema.GroupVersion{Group: k.group, Version: k.version}
}

var codecs = map[*runtime.Scheme]serializer.CodecFactory{}

func (k *kind) codecs() serializer.CodecFactory {
	if _, known := codecs[k.scheme]; !known {
		codecs[k.scheme] = serializer.NewCodecFactory(k.scheme)
	}
	return codecs[k.scheme]
}

func (k *kind) context(object runtime.Object, verb, subresource string, w *warnings) context.Context {
	namespace := ""
	if k.strategy.NamespaceScoped() {
		namespace = cmp.Or(object.(metav1.Object).GetNamespace(), "default")
	}
	ctx := request.WithNamespace(context.Background(), namespace)
	ctx = request.WithUser(ctx, &user.DefaultInfo{Name: "ann", UID: "7", Groups: []string{"system:authenticated"}})
	ctx = warning.WithWarningRecorder(ctx, w)
	return request.WithRequestInfo(ctx, &request.RequestInfo{
		IsResourceRequest: true, Verb: verb, APIGroup: k.group, APIVersion: k.version,
		Resource: k.plural, Subresource: subresource, Namespace: namespace,
	})
}

// decode reads an object as a request's body: in its version, with defaults, into the internal form.
func (k *kind) decode(object any) (runtime.Object, error) {
	data, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}
	return runtime.Decode(k.codecs().UniversalDecoder(), data)
}

// encode writes an object as it is answered after it was stored: with defaults.
func (k *kind) encode(object runtime.Object) (any, error) {
	read, err := k.stored(object)
	if err != nil {
		return nil, err
	}
	answered, err := runtime.Encode(k.codecs().LegacyCodec(k.gv()), read)
	if err != nil {
		return nil, err
	}
	var out any
	return out, json.Unmarshal(answered, &out)
}

// stored is the object as it is read after it was written. The time of this run becomes `now` on the way.
func (k *kind) stored(object runtime.Object) (runtime.Object, error) {
	written, err := runtime.Encode(k.codecs().LegacyCodec(k.gv()), object)
	if err != nil {
		return nil, err
	}
	written = today.ReplaceAll(written, []byte(now))
	return runtime.Decode(k.codecs().UniversalDecoder(), written)
}

// ask answers a request: a POST if `way` is empty, else a PUT to the object (`update`) or to a subresource.
func (k *kind) ask(way string, object, old any) (out answer, err error) {
	defer recovered(&err)
	var w warnings
	internal, err := k.validate(way, object, old, &w)
	if err != nil {
		return refusal(err)
	}
	return k.accepted(internal, w.texts)
}

// validate runs the kind's strategy on the object of a request, and returns what would be stored.
func (k *kind) validate(way string, object, old any, w *warnings) (internal runtime.Object, err error) {
	defer recovered(&err)
	if internal, err = k.decode(object); err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	if way == "" {
		return internal, k.create(internal, w)
	}
	before, err := k.decode(old)
	if err != nil {
		return nil, err
	}
	if way == "update" {
		return internal, rest.BeforeUpdate(k.strategy, k.context(internal, "update", "", w), internal, before)
	}
	return internal, rest.BeforeUpdate(k.subresources[way], k.context(internal, "update", way, w), internal, before)
}

func (k *kind) create(internal runtime.Object, w *warnings) error {
	accessor, err := meta.Accessor(internal)
	if err != nil {
		return err
	}
	accessor.SetUID(uid)
	accessor.SetCreationTimestamp(created)
	accessor.SetDeletionTimestamp(nil)
	accessor.SetDeletionGracePeriodSeconds(nil)
	accessor.SetManagedFields(nil)
	accessor.SetResourceVersion("")
	err = rest.BeforeCreate(k.strategy, k.context(internal, "create", "", w), internal)
	accessor.SetResourceVersion(version)
	return err
}

func (k *kind) accepted(object runtime.Object, warnings []string) (out answer, err error) {
	out.warnings = warnings
	if out.object, err = k.encode(object); err != nil {
		return out, err
	}
	read, err := k.stored(object)
	if err != nil {
		return out, err
	}
	table, err := tables.GenerateTable(read, printers.GenerateOptions{Wide: true, NoHeaders: true})
	if err != nil {
		// Kinds of other servers have a name and a time.
		return out, nil
	}
	data, err := json.Marshal(table.Rows[0].Cells)
	if err != nil {
		return out, err
	}
	return out, json.Unmarshal(data, &out.row)
}

// columns are those of the kind's Table: name, type, format, priority.
func (k *kind) columns(object any) ([]any, error) {
	internal, err := k.decode(object)
	if err != nil {
		return nil, err
	}
	table, err := tables.GenerateTable(internal, printers.GenerateOptions{Wide: true})
	if err != nil {
		return nil, nil
	}
	var out []any
	for _, c := range table.ColumnDefinitions {
		out = append(out, []any{c.Name, c.Type, c.Format, c.Priority})
	}
	return out, nil
}

func refusal(err error) (answer, error) {
	var status *apierrors.StatusError
	if !errors.As(err, &status) {
		return answer{}, err
	}
	if status.ErrStatus.Code != 422 {
		return answer{refused: []string{fmt.Sprint(status.ErrStatus.Code)}}, nil
	}
	causes := []string{}
	for _, cause := range status.ErrStatus.Details.Causes {
		// Beside an address that is none, upstream also tells that it failed to find the family.
		if cause.Type != "InternalError" || len(status.ErrStatus.Details.Causes) == 1 {
			causes = append(causes, fmt.Sprintf("%s %s", cause.Type, cause.Field))
		}
	}
	slices.Sort(causes)
	return answer{refused: slices.Compact(causes), causes: status.ErrStatus.Details.Causes}, nil
}

// recovered makes an error of a panic: the server would answer 500.
func recovered(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("upstream panics: %v", cause)
	}
}
