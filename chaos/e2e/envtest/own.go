// What other projects' suites do not try: Keelstone's two variables for envtest (`test`), and the time and memory of a start
// (`bench FOLDER...`). It is built with controller-runtime's libraries.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	runtimelog "sigs.k8s.io/controller-runtime/pkg/log"
)

const benchRounds = 7

var ctx = context.Background()

func main() {
	runtimelog.SetLogger(logr.Discard())
	if len(os.Args) > 1 && os.Args[1] == "bench" {
		bench(os.Args[2:])
		return
	}
	with("", "", bare)
	with("KEELSTONE_ENVTEST_NODES", "2", whole)
	plan := filepath.Join(must(os.MkdirTemp("", "plan")), "plan.yaml")
	defer os.RemoveAll(filepath.Dir(plan))
	check(os.WriteFile(plan, []byte("rules: [{users: [admin], resources: [secrets], effect: fail-after-commit, percent: 100}]"), 0o600))
	with("KEELSTONE_ENVTEST_PERTURBATION", plan, perturbed)
}

// with runs a test on a control plane of its own, with one variable set.
func with(variable, value string, test func(client.Client) error) {
	if variable != "" {
		check(os.Setenv(variable, value))
		defer os.Unsetenv(variable)
	}
	environment := &envtest.Environment{}
	err := test(must(client.New(must(environment.Start()), client.Options{})))
	check(environment.Stop())
	check(err)
	fmt.Printf("with %q ... passed\n", variable)
}

func web() *appsv1.Deployment {
	labels, replicas := map[string]string{"app": "web"}, int32(3)
	pod := corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "web"}}}
	return &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}, Spec: appsv1.DeploymentSpec{
		Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: pod},
	}}
}

// bare expects what kube-apiserver alone has: no class, one Service, and pods without a token.
func bare(api client.Client) error {
	classes, services := &storagev1.StorageClassList{}, &corev1.ServiceList{}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "pod"}, Spec: web().Spec.Template.Spec}
	for _, err := range []error{api.List(ctx, classes), api.List(ctx, services), api.Create(ctx, pod)} {
		if err != nil {
			return err
		}
	}
	if len(classes.Items) != 0 || len(services.Items) != 1 || len(pod.Spec.Volumes) != 0 {
		return fmt.Errorf("classes %v, Services %v, volumes %v", classes.Items, services.Items, pod.Spec.Volumes)
	}
	return nil
}

// whole expects pods that run, dependents that are collected, and a namespace that goes.
func whole(api client.Client) error {
	shop, deployment, pods := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, web(), &corev1.PodList{}
	get := func(object client.Object) error { return api.Get(ctx, client.ObjectKeyFromObject(object), object) }
	for _, step := range []struct {
		what  string
		act   func() error
		holds func() bool
	}{
		{"the namespace is made", func() error { return api.Create(ctx, shop) }, func() bool { return true }},
		{"pods run", func() error { return api.Create(ctx, deployment) }, func() bool { return get(deployment) == nil && deployment.Status.ReadyReplicas == 3 }},
		{"pods are collected", func() error { return api.Delete(ctx, deployment) }, func() bool { return api.List(ctx, pods) == nil && len(pods.Items) == 0 }},
		{"the namespace goes", func() error { return api.Delete(ctx, shop) }, func() bool { return apierrors.IsNotFound(get(shop)) }},
	} {
		err := step.act()
		if err == nil {
			err = wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, time.Minute, true, func(context.Context) (bool, error) { return step.holds(), nil })
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}
	}
	return nil
}

// perturbed expects a write that takes effect and is answered with an error.
func perturbed(api client.Client) error {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "secret"}}
	if err := api.Create(ctx, secret); !apierrors.IsTimeout(err) {
		return fmt.Errorf("the write was answered with %v", err)
	}
	return api.Get(ctx, client.ObjectKeyFromObject(secret), secret)
}

// bench starts envtest on each folder in turn, and prints the medians.
func bench(folders []string) {
	figures := make([][3][]int64, len(folders))
	for range benchRounds {
		for at, folder := range folders {
			check(os.Setenv("KUBEBUILDER_ASSETS", folder))
			environment, begun := &envtest.Environment{}, time.Now()
			must(environment.Start())
			for column, figure := range []int64{time.Since(begun).Milliseconds(), childrensMebibytes("Rss"), childrensMebibytes("Pss")} {
				figures[at][column] = append(figures[at][column], figure)
			}
			check(environment.Stop())
		}
	}
	fmt.Println("| | ready after, ms | sum of RSS, MiB | sum of PSS, MiB |\n|---|---|---|---|")
	for at, folder := range folders {
		fmt.Printf("| %s |", filepath.Base(folder))
		for _, column := range figures[at] {
			slices.Sort(column)
			fmt.Printf(" %d |", column[benchRounds/2])
		}
		fmt.Println()
	}
}

// childrensMebibytes sums a field of smaps_rollup. Pss counts a page once that two processes share, and Rss twice.
func childrensMebibytes(field string) int64 {
	var sum int64
	for _, process := range must(filepath.Glob("/proc/[0-9]*")) {
		// A process may have ended meanwhile.
		status, _ := os.ReadFile(process + "/status")
		memory, _ := os.ReadFile(process + "/smaps_rollup")
		if _, rest, has := strings.Cut(string(memory), "\n"+field+":"); has && strings.Contains(string(status), fmt.Sprintf("PPid:\t%d\n", os.Getpid())) {
			var kibibytes int64
			must(fmt.Sscan(rest, &kibibytes))
			sum += kibibytes
		}
	}
	return sum / 1024
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
