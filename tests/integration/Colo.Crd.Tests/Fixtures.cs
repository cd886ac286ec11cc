[assembly: AssemblyFixture(typeof(Colo.Crd.Tests.PinnedKubernetes))]
[assembly: AssemblyFixture(typeof(Colo.Crd.Tests.CurrentKubernetes))]
