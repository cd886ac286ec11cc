using System.Net.Sockets;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>The program of <see cref="HolderProcess"/>. It runs in QEMU's directory, and ends when QEMU closes a connection.</summary>
internal static class HolderProgram
{
    /// <summary>QEMU listens on these for each card, with the card's index after the name.</summary>
    public static readonly string[] Sockets = [Held, Released, ToCompare, Compared];

    public const string Held = "held", Released = "released", ToCompare = "to-compare", Compared = "compared";

    /// <param name="job">The arguments of <see cref="HolderProcess.Start"/>, separated by spaces.</param>
    public static async Task<int> RunAsync(string user, string job)
    {
        try
        {
            using Socket keeper = UnixListener.Open(HolderProcess.SocketName);

            // The QEMU of 0.1.0 stays root, so only root can connect to it. Nothing is read before the change of the user.
            bool connectsAsRoot = FileAccessList.UserOf(".") is null;
            if (!connectsAsRoot)
            {
                Unprivileged.Become(user);
            }

            bool[] flags = Array.ConvertAll(job.Split(' '), bool.Parse);
            FrameHold[] cards =
            [
                .. flags[1..].Select((hasOffloads, i) => new FrameHold(
                    Connect(Held, i), Connect(Released, i), Connect(ToCompare, i), Connect(Compared, i), flags[0], hasOffloads)),
            ];
            if (connectsAsRoot)
            {
                Unprivileged.Become(user);
            }

            await Task.WhenAny(cards.Select(card => card.RunAsync()).Append(AnswerAsync(keeper)));
            return 0;
        }
        catch (Exception e) when (e is IOException or SocketException or UnauthorizedAccessException)
        {
            await Console.Error.WriteLineAsync($"the guest's frames cannot be held: {e.Message}");
            return 1;
        }
    }

    public static async Task AnswerAsync(Socket listener)
    {
        while (true)
        {
            (await listener.AcceptAsync()).Dispose();
        }
    }

    public static NetworkStream Connect(string name, int card)
    {
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        socket.Connect(new UnixDomainSocketEndPoint($"{name}{card}.sock"));
        return new(socket, ownsSocket: true);
    }
}
