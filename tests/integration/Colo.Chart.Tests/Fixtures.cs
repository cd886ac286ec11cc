using Colo.Chart.Tests.Cluster;

[assembly: AssemblyFixture(typeof(InstalledChart))]
