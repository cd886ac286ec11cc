using Colo.Cli;
using Colo.Linux;

// coloctl, which is also kubectl-colo. README.md describes the folders.
PrivateFile.MakeDefault();
return await ColoctlCommand.RunAsync(args);
