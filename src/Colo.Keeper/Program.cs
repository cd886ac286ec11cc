using Colo.Keeper;
using Colo.Linux;

PrivateFile.MakeDefault();
if (args is not [var path])
{
    Console.Error.WriteLine("usage: colo-keeper SOCKET");
    return 2;
}

try
{
    using DescriptorKeeper keeper = new(path);
    Console.Error.WriteLine($"listens on {path}");
    keeper.Run();
    return 0;
}
catch (IOException e)
{
    Console.Error.WriteLine($"error: {e.Message}");
    return 1;
}
