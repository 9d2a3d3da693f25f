// A KMS v2 plugin for tests, on the server of Kubernetes' module `kms`. It protects nothing: each key is derived from its ID.
//
//	kms-plugin SOCKET FILE
//
// FILE lists the IDs of the keys that exist, the current one first. It is read at each call.
package main

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"k8s.io/kms/pkg/service"
)

// Each decryption must bring it back.
const annotation = "key.test.example"

type plugin struct{ file string }

func (p plugin) keys() ([]string, error) {
	text, err := os.ReadFile(p.file)
	if ids := strings.Fields(string(text)); len(ids) > 0 {
		return ids, nil
	}
	return nil, errors.Join(errors.New("there is no key"), err)
}

func keyOf(id string) (cipher.AEAD, error) {
	key := sha256.Sum256([]byte(id))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (p plugin) Status(context.Context) (*service.StatusResponse, error) {
	ids, err := p.keys()
	if err != nil {
		return &service.StatusResponse{Version: "v2", Healthz: err.Error()}, nil
	}
	return &service.StatusResponse{Version: "v2", Healthz: "ok", KeyID: ids[0]}, nil
}

func (p plugin) Encrypt(_ context.Context, _ string, data []byte) (*service.EncryptResponse, error) {
	ids, err := p.keys()
	if err != nil {
		return nil, err
	}
	key, err := keyOf(ids[0])
	if err != nil {
		return nil, err
	}
	annotations := map[string][]byte{annotation: []byte(ids[0])}
	return &service.EncryptResponse{Ciphertext: key.Seal(nil, nil, data, nil), KeyID: ids[0], Annotations: annotations}, nil
}

func (p plugin) Decrypt(_ context.Context, _ string, request *service.DecryptRequest) ([]byte, error) {
	ids, err := p.keys()
	if err != nil {
		return nil, err
	}
	if !slices.Contains(ids, request.KeyID) || string(request.Annotations[annotation]) != request.KeyID {
		return nil, fmt.Errorf("there is no key %q", request.KeyID)
	}
	key, err := keyOf(request.KeyID)
	if err != nil {
		return nil, err
	}
	return key.Open(nil, nil, request.Ciphertext, nil)
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: kms-plugin SOCKET FILE")
	}
	log.Fatal(service.NewGRPCService(os.Args[1], time.Minute, plugin{os.Args[2]}).ListenAndServe())
}
