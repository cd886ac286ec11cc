using Colo.Cli.Commands;
using Colo.Linux;

// coloctl, which is also kubectl-colo. The map:
//   what can be typed                Commands/
//   volumes of a Kubernetes cluster  Cluster/  (requests are annotations; the operator carries them out)
//   one installation on one machine  Local/    (layout, processes, control loop)
//   what a person sees               Status/
// The decisions are not here: Colo.Control makes them.
PrivateFile.MakeDefault();
return await ColoctlCommand.RunAsync(args);
