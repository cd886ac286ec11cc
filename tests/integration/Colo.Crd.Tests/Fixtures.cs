[assembly: AssemblyFixture(typeof(Colo.Crd.Tests.OldestKubernetes))]
[assembly: AssemblyFixture(typeof(Colo.Crd.Tests.CurrentKubernetes))]
