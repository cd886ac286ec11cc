using Colo.Simulation.Agents;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Starts and stops machines and agents.</summary>
internal sealed class Power(SimWorld world, string purpose = "power")
{
    private readonly Dice dice = world.NewDice(purpose);

    public void Kill(Machine machine)
    {
        SimProcess killed = machine.Process!;
        if (!killed.IsDead)
        {
            killed.Kill();
            world.Network.Reset(killed);
        }
    }

    public void StartAgent(Machine machine)
    {
        if (machine.IsUp && machine.Process!.IsDead)
        {
            SimAgent.Start(world, machine);
        }
    }

    public void Off(Machine machine)
    {
        // The guests die with the machine.
        world.Network.Break(machine.Node, machine.Node);
        machine.Process!.Kill();
        world.Network.Vanish(machine.Node);
        world.Network.MachineDown(machine.Node);
        machine.Disk.Hung.Clear();
        machine.PowerOff(dice);
    }

    public void On(Machine machine)
    {
        if (!machine.IsUp)
        {
            machine.PowerOn();
            world.Network.MachineUp(machine.Node);
            SimAgent.Start(world, machine);
            if (dice.Chance(0.3))
            {
                // The agent dies again while it opens its replica.
                world.Engine.After(dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(1)), () =>
                {
                    if (machine.IsRunning)
                    {
                        Kill(machine);
                        StartAgent(machine);
                    }
                });
            }
        }
    }
}
