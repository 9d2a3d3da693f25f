package main

import (
	"fmt"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/scheme"
)

// profileOf makes one profile of a configuration file the default one; without a file it changes nothing.
func profileOf(file string, seed uint64) ([]scheduler.Option, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	object, _, err := scheme.Codecs.UniversalDecoder().Decode(text, nil, nil)
	if err != nil {
		return nil, err
	}
	read, ok := object.(*config.KubeSchedulerConfiguration)
	if !ok {
		return nil, fmt.Errorf("%s is no KubeSchedulerConfiguration", file)
	}
	profile := read.Profiles[seed%uint64(len(read.Profiles))]
	profile.SchedulerName = corev1.DefaultSchedulerName
	return []scheduler.Option{scheduler.WithProfiles(profile)}, nil
}
