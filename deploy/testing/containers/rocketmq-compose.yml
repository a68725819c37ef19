# A compose file in the form that RocketMQ's guides give for its official image. Only the image's name is ours.
services:
  namesrv:
    image: raftmq:1.1.0
    container_name: rmqnamesrv
    ports: ["9876:9876"]
    environment: ["JAVA_OPT_EXT=-server -Xms256m -Xmx256m"]
    command: sh mqnamesrv
  broker:
    image: raftmq:1.1.0
    container_name: rmqbroker
    ports: ["10909:10909", "10911:10911", "10912:10912"]
    environment: ["NAMESRV_ADDR=rmqnamesrv:9876"]
    volumes:
      - ./broker.conf:/home/rocketmq/rocketmq-5.5.1/conf/broker.conf
      - store:/home/rocketmq/store
      - ./logs:/home/rocketmq/logs
    depends_on: [namesrv]
    command: sh mqbroker -c /home/rocketmq/rocketmq-5.5.1/conf/broker.conf
  proxy:
    image: raftmq:1.1.0
    container_name: rmqproxy
    ports: ["8080:8080", "8081:8081"]
    restart: on-failure
    environment: ["NAMESRV_ADDR=rmqnamesrv:9876"]
    depends_on: [broker, namesrv]
    command: sh mqproxy

volumes:
  store:
