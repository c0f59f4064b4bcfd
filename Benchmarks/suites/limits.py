"""What the disk and RocksDB could do, the floor below a replicated put, and this store's share of each.

Three processes write at once in each of them, since every put is written by three nodes.
"""

import json
import re
import resource
import shutil
import subprocess

from lib.cluster import ClusterError

from . import load, stores
from .head_to_head import KEYS, add_keys_option, keys_of, load_keys
from .results import table

NODES = 3
IN_FLIGHT = 256
KEY_BYTES = 18
# Of a log write: one put, and as many as 256 clients have under way.
BLOCKS = [4096, 65536]
SHARED = ("quick", "seconds")


def add_options(parser):
    add_keys_option(parser)


def run(options, results):
    options.servers = ["spined"]
    keys = keys_of(options)
    scratch = options.dir / "limits"
    measured = []

    def take(what, figures):
        measured.append((what, figures))
        results.add(what, **figures)
        print(f"{what}: {figures['rate']:,.0f} a second", flush=True)

    for block in BLOCKS:
        take(f"fio, {block // 1024} KiB and fdatasync", fio(options, fresh(scratch), block))
    for threads in (1, IN_FLIGHT):
        take(f"db_bench, synced puts of {threads} threads", db_bench(options, fresh(scratch), threads))
    take(f"floor, {IN_FLIGHT} puts in flight", floor(options, fresh(scratch), keys))
    shutil.rmtree(scratch)
    [store] = stores.both(options.dir, options)
    try:
        store.start()
        load_keys(options, store, keys)
        figures = load.measure(options.tools, store, "put", IN_FLIGHT, seconds=options.seconds,
                               warm_up=options.warm_up, keys=keys, value_bytes=load.VALUE_BYTES)
    finally:
        store.stop()
    figures.pop("histogram")
    take(f"spined, {IN_FLIGHT} clients", figures | {"cpu_us": figures["server_cpu_us"]})
    results.print_context()
    print(f"{NODES} processes at once, the mean of their rates; values of {load.VALUE_BYTES} bytes. CPU "
          "in µs for each write, all processes together.\n")
    own = measured[-1][1]["rate"]
    table(["what", "a second", "CPU", "spined's share"],
          [[what, one["rate"], one.get("cpu_us"), f"{own / one['rate']:.0%}"] for what, one in measured])
    print("The native stream beside the floor: `Cluster/run bench native`.\n")


def fresh(folder):
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder


def fio(options, folder, block):
    command = ["fio", "--name=log", f"--directory={folder}", "--rw=write", f"--bs={block}",
               "--size=256m", "--fdatasync=1", f"--runtime={options.seconds:g}", "--time_based",
               f"--numjobs={NODES}", "--group_reporting", "--output-format=json"]
    answer = subprocess.run(command, capture_output=True, text=True)
    if answer.returncode != 0:
        raise ClusterError(f"fio: {answer.stderr[-300:]}")
    job = json.loads(answer.stdout[answer.stdout.index("{"):])["jobs"][0]
    times = job["sync"]["lat_ns"]["percentile"]
    return {"rate": job["write"]["iops"] / NODES, "sync_p50_us": times["50.000000"] / 1000,
            "sync_p99_us": times["99.000000"] / 1000, "tool": command}


def db_bench(options, folder, threads):
    command = ["db_bench", "--benchmarks=fillrandom", "--sync=1", f"--threads={threads}",
               f"--duration={options.seconds:g}", f"--num={KEYS}", f"--key_size={KEY_BYTES}",
               f"--value_size={load.VALUE_BYTES}"]
    before = children_cpu()
    running = [subprocess.Popen([*command, f"--db={folder / str(number)}"], stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True) for number in range(NODES)]
    outputs = [process.communicate()[0] for process in running]
    found = [re.search(r"fillrandom .*?(\d+) ops/sec .*?(\d+) operations", text) for text in outputs]
    if None in found:
        raise ClusterError(f"db_bench: {outputs[found.index(None)][-300:]}")
    operations = sum(int(one[2]) for one in found) / NODES
    return {"rate": sum(int(one[1]) for one in found) / NODES,
            "cpu_us": (children_cpu() - before) / operations * 1e6, "tool": command}


def floor(options, folder, keys):
    command = [str(options.tools / "floor"), "--in-flight", str(IN_FLIGHT), "--seconds",
               str(options.seconds), "--keys", str(keys), "--value-bytes", str(load.VALUE_BYTES)]
    running = [load.start([*command, "--directory", str(folder / str(number))])
               for number in range(NODES)]
    try:
        if [process.stdout.readline() for process in running] != ["ready\n"] * NODES:
            for process in running:
                load.finish(process, "floor")
        for process in running:
            process.stdin.write("go\n")
            process.stdin.flush()
        figures = [load.finish(process, "floor") for process in running]
    finally:
        for process in running:
            process.kill()
            process.wait()
    operations = sum(one["operations"] for one in figures) / NODES
    return {"rate": sum(one["operations"] / one["seconds"] for one in figures) / NODES,
            "cpu_us": sum(one["cpu_seconds"] for one in figures) / operations * 1e6,
            "syncs_a_second": sum(one["syncs"] / one["seconds"] for one in figures) / NODES,
            "tool": command}


def children_cpu():
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
