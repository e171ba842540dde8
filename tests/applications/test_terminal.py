"""`kontiki dev -- COMMAND` in a terminal, and what it leaves."""

import socket
import subprocess

import pexpect
import pytest


def in_terminal(script):
    return pexpect.spawn("kontiki", ["dev", "--nodes", "1", "--", "sh", "-c", script], timeout=120)


def exit_code(child):
    child.expect(pexpect.EOF)
    return child.wait()


def test_the_command_reads_the_terminal_and_has_its_cluster_after_ctrl_c():
    child = in_terminal("trap 'kontiki topic list && exit 7' INT; read word </dev/tty; echo got-$word; read word")
    child.sendline("it")
    child.expect("got-it")
    child.sendintr()
    assert exit_code(child) == 7


def test_repeated_ctrl_c_ends_a_command_that_ignores_it():
    child = in_terminal("trap '' INT; echo ready; sleep 100")
    child.expect("ready")
    while child.expect([pexpect.EOF, pexpect.TIMEOUT], timeout=0.3):
        child.sendintr()
    assert exit_code(child) == 130


def test_no_node_outlives_a_normal_exit():
    brokers = subprocess.check_output(["kontiki", "dev", "--", "printenv", "KAFKA_BOOTSTRAP_SERVERS"], text=True)
    for broker in brokers.strip().split(","):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(broker.split(":"))
