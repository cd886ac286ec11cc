using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Colo.Linux;

PrivateFile.MakeDefault();
return await AgentOptions.Command().RunAsync(args, async options =>
{
    await using WebApplication app = AgentHost.Build(options);
    await app.RunAsync();
});
