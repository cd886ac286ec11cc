namespace Colo.Crd.Tests;

// These tests run on the kube-apiserver that the other integration tests use, and on the newer server of eng/crdserver.

public sealed class InstallOnPinnedTests(PinnedKubernetes crd) : InstallTests(crd);

public sealed class InstallOnCurrentTests(CurrentKubernetes crd) : InstallTests(crd);

public sealed class ValidManifestOnPinnedTests(PinnedKubernetes crd) : ValidManifestTests(crd);

public sealed class ValidManifestOnCurrentTests(CurrentKubernetes crd) : ValidManifestTests(crd);

public sealed class InvalidManifestOnPinnedTests(PinnedKubernetes crd) : InvalidManifestTests(crd);

public sealed class InvalidManifestOnCurrentTests(CurrentKubernetes crd) : InvalidManifestTests(crd);

public sealed class ChangeOnPinnedTests(PinnedKubernetes crd) : ChangeTests(crd);

public sealed class ChangeOnCurrentTests(CurrentKubernetes crd) : ChangeTests(crd);

public sealed class StatusOnPinnedTests(PinnedKubernetes crd) : StatusTests(crd);

public sealed class StatusOnCurrentTests(CurrentKubernetes crd) : StatusTests(crd);

public sealed class ServerSideApplyOnPinnedTests(PinnedKubernetes crd) : ServerSideApplyTests(crd);

public sealed class ServerSideApplyOnCurrentTests(CurrentKubernetes crd) : ServerSideApplyTests(crd);

public sealed class VmSpecOnPinnedTests(PinnedKubernetes crd) : VmSpecTests(crd);

public sealed class VmSpecOnCurrentTests(CurrentKubernetes crd) : VmSpecTests(crd);
