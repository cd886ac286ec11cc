using System.Net.Sockets;
using Colo.Linux.Devices;
using Colo.Testing;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Tests.Devices;

public sealed class DescriptorSocketTests : IDisposable
{
    private readonly TempDirectory directory = new();
    private readonly DescriptorSocket sender;
    private readonly DescriptorSocket receiver;

    public DescriptorSocketTests()
    {
        using Socket listener = DescriptorSocket.CreateSocket();
        listener.Bind(new UnixDomainSocketEndPoint(directory.File("socket")));
        listener.Listen();
        sender = DescriptorSocket.Connect(directory.File("socket"));
        receiver = new(listener.Accept());
    }

    public void Dispose()
    {
        sender.Dispose();
        receiver.Dispose();
        directory.Dispose();
    }

    [Fact]
    public void Files_arrive_open_and_in_order_after_the_sender_has_closed_them()
    {
        string[] contents = ["first", "second"];
        SafeFileHandle[] files = [.. contents.Select(text =>
        {
            File.WriteAllText(directory.File(text), text);
            return File.OpenHandle(directory.File(text));
        })];
        sender.Send(new("volume", files));
        foreach (SafeFileHandle file in files)
        {
            file.Dispose();
        }

        sender.Dispose();

        using NamedDescriptors received = receiver.Receive().ShouldNotBeNull();
        received.Name.ShouldBe("volume");
        received.Descriptors.Select(Text).ShouldBe(contents);
        receiver.Receive().ShouldBeNull("the sender has closed the socket");
    }

    [Fact]
    public void A_name_may_have_no_files()
    {
        sender.Send(new("volume", []));
        receiver.Receive().ShouldNotBeNull().Descriptors.ShouldBeEmpty();
    }

    [Fact]
    public void Names_and_numbers_of_files_are_limited()
    {
        Should.Throw<ArgumentOutOfRangeException>(() => sender.Send(new(new string('x', DescriptorSocket.MaxNameBytes + 1), [])));
        using SafeFileHandle file = File.OpenHandle("/dev/null");
        SafeFileHandle[] files = [.. Enumerable.Repeat(file, DescriptorSocket.MaxDescriptors + 1)];
        Should.Throw<ArgumentOutOfRangeException>(() => sender.Send(new("volume", files)));

        string longest = new('x', DescriptorSocket.MaxNameBytes);
        sender.Send(new(longest, files[1..]));
        using NamedDescriptors received = receiver.Receive().ShouldNotBeNull();
        received.Name.ShouldBe(longest);
        received.Descriptors.Count.ShouldBe(DescriptorSocket.MaxDescriptors);
    }

    private static string Text(SafeFileHandle file)
    {
        byte[] bytes = new byte[RandomAccess.GetLength(file)];
        RandomAccess.Read(file, bytes, 0);
        return System.Text.Encoding.ASCII.GetString(bytes);
    }
}
