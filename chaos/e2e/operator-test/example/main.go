// An operator for `keelstone test`, with one switchable bug for each kind of fault.
//
// A Database has a password, settings, a first backup, and for each member a pod and a volume claim.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
)

const (
	databaseLabel = "example.com/database"
	memberLabel   = "example.com/member"
)

var bug = flag.String("bug", os.Getenv("BUG"), "the fault that the operator does not survive: kill, stale, miss, lost-answer or pause")

func main() {
	flag.Parse()
	ctrl.SetLogger(zap.New())
	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{
		LeaderElection:   true,
		LeaderElectionID: "databases",
		Client:           client.Options{Cache: &client.CacheOptions{Unstructured: true}},
	})
	if err != nil {
		log.Fatal(err)
	}
	r := &reconciler{Client: manager.GetClient(), live: manager.GetAPIReader()}
	err = ctrl.NewControllerManagedBy(manager).For(newDatabase()).
		Owns(&corev1.Pod{}, builder.WithPredicates(predicate.Funcs{UpdateFunc: r.noteTermination})).
		Owns(&corev1.PersistentVolumeClaim{}).
		Complete(r)
	if err != nil {
		log.Fatal(err)
	}
	if err := manager.Start(ctrl.SetupSignalHandler()); err != nil {
		log.Fatal(err)
	}
}

func newDatabase() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": "example.com/v1", "kind": "Database"}}
}

type reconciler struct {
	client.Client
	// Reads from the API server and not from the informers' caches.
	live client.Reader
	// The names of the pods that were seen while they terminated.
	terminated sync.Map
}

func (r *reconciler) noteTermination(update event.UpdateEvent) bool {
	if update.ObjectNew.GetDeletionTimestamp() != nil {
		r.terminated.Store(update.ObjectNew.GetName(), true)
	}
	return true
}

func (r *reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	db := newDatabase()
	if err := r.Get(ctx, request.NamespacedName, db); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	for _, part := range []func(context.Context, *unstructured.Unstructured) error{r.credentials, r.backup, r.settings, r.members} {
		if err := part(ctx, db); err != nil {
			return ctrl.Result{}, err
		}
	}
	return ctrl.Result{}, nil
}

func child(db client.Object, suffix string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace:       db.GetNamespace(),
		Name:            db.GetName() + "-" + suffix,
		Labels:          map[string]string{databaseLabel: db.GetName()},
		OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(db, newDatabase().GroupVersionKind())},
	}
}

func (r *reconciler) credentials(ctx context.Context, db *unstructured.Unstructured) error {
	err := r.Create(ctx, &corev1.Secret{ObjectMeta: child(db, "password"), StringData: map[string]string{"password": rand.Text()}})
	if *bug == "kill" && apierrors.IsAlreadyExists(err) {
		// BUG: takes the first of two writes as a sign that both were made.
		return nil
	}
	if client.IgnoreAlreadyExists(err) != nil {
		return err
	}
	return client.IgnoreAlreadyExists(r.Create(ctx, &corev1.ServiceAccount{ObjectMeta: child(db, "client")}))
}

func (r *reconciler) backup(ctx context.Context, db *unstructured.Unstructured) error {
	backup := &corev1.ConfigMap{ObjectMeta: child(db, "backup")}
	if *bug != "lost-answer" {
		return client.IgnoreAlreadyExists(r.Create(ctx, backup))
	}
	backup.Name, backup.GenerateName, backup.Labels["backup"] = "", backup.Name+"-", "first"
	var made corev1.ConfigMapList
	if err := r.live.List(ctx, &made, client.MatchingLabels(backup.Labels)); err != nil || len(made.Items) > 0 {
		return err
	}
	if r.Create(ctx, backup) == nil {
		return nil
	}
	// BUG: takes an error as a sign that nothing was made.
	return r.Create(ctx, backup)
}

func (r *reconciler) settings(ctx context.Context, db *unstructured.Unstructured) error {
	settings := &corev1.ConfigMap{ObjectMeta: child(db, "settings")}
	err := r.live.Get(ctx, client.ObjectKeyFromObject(settings), settings)
	if client.IgnoreNotFound(err) != nil {
		return err
	}
	// An old state of the Database must not undo what a newer one has caused.
	if written, _ := strconv.ParseInt(settings.Data["generation"], 10, 64); written >= db.GetGeneration() {
		return nil
	}
	before := settings.DeepCopy()
	settings.Data = map[string]string{"generation": fmt.Sprint(db.GetGeneration()), "members": fmt.Sprint(replicas(db))}
	switch {
	case err != nil:
		return r.Create(ctx, settings)
	case *bug == "pause":
		// BUG: without a resourceVersion, the late write of a former leader wins.
		return r.Patch(ctx, settings, client.MergeFrom(before))
	default:
		return r.Update(ctx, settings)
	}
}

func replicas(db *unstructured.Unstructured) int {
	count, _, _ := unstructured.NestedInt64(db.Object, "spec", "replicas")
	return int(count)
}

func (r *reconciler) members(ctx context.Context, db *unstructured.Unstructured) error {
	var pods corev1.PodList
	var claims corev1.PersistentVolumeClaimList
	for _, list := range []client.ObjectList{&pods, &claims} {
		if err := r.List(ctx, list, client.InNamespace(db.GetNamespace()), client.MatchingLabels{databaseLabel: db.GetName()}); err != nil {
			return err
		}
	}
	for index := range replicas(db) {
		for _, part := range member(db, index) {
			if err := r.Create(ctx, part); client.IgnoreAlreadyExists(err) != nil {
				return err
			}
		}
	}
	for _, pod := range pods.Items {
		if err := r.removeIfSurplus(ctx, db, &pod); err != nil {
			return err
		}
	}
	for _, claim := range claims.Items {
		isFree := !slices.ContainsFunc(pods.Items, func(pod corev1.Pod) bool { return pod.Name == claim.Name })
		if *bug == "miss" {
			// BUG: relies on seeing a state that passes.
			_, isFree = r.terminated.Load(claim.Name)
		}
		if !isFree {
			continue
		}
		if err := r.removeIfSurplus(ctx, db, &claim); err != nil {
			return err
		}
	}
	return nil
}

func member(db client.Object, index int) []client.Object {
	meta := child(db, strconv.Itoa(index))
	meta.Labels[memberLabel] = strconv.Itoa(index)
	claim := corev1.PersistentVolumeClaimSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{"storage": resource.MustParse("1Gi")}},
	}
	data := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: meta.Name}}
	pod := corev1.PodSpec{
		Containers: []corev1.Container{{Name: "database", Image: "database"}},
		Volumes:    []corev1.Volume{{Name: "data", VolumeSource: data}},
	}
	return []client.Object{&corev1.PersistentVolumeClaim{ObjectMeta: meta, Spec: claim}, &corev1.Pod{ObjectMeta: *meta.DeepCopy(), Spec: pod}}
}

func (r *reconciler) removeIfSurplus(ctx context.Context, db *unstructured.Unstructured, part client.Object) error {
	if index, _ := strconv.Atoi(part.GetLabels()[memberLabel]); index < replicas(db) || part.GetDeletionTimestamp() != nil {
		return nil
	}
	if *bug == "stale" {
		// BUG: the name may belong to a newer object than the cached one.
		return client.IgnoreNotFound(r.Delete(ctx, part))
	}
	// The cache may be old: the API server has to confirm that the member is still unwanted.
	current := newDatabase()
	if err := r.live.Get(ctx, client.ObjectKeyFromObject(db), current); err != nil || current.GetGeneration() != db.GetGeneration() {
		return client.IgnoreNotFound(err)
	}
	uid := part.GetUID()
	return client.IgnoreNotFound(r.Delete(ctx, part, client.Preconditions{UID: &uid}))
}
